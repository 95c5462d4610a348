"""rename_members.py URI OLD=NEW...: changes the addresses of the members of a MongoDB replica set, one at a time."""

import sys
import time

import pymongo

client = pymongo.MongoClient(sys.argv[1])
names = dict(argument.split("=") for argument in sys.argv[2:])


def is_settled(version):
    members = client.admin.command("replSetGetStatus")["members"]
    return all(member["health"] and member["configVersion"] == version for member in members)


for old, new in names.items():
    config = client.admin.command("replSetGetConfig")["config"]
    members = {member["host"]: member for member in config["members"]}
    if new in members:  # an earlier run has renamed it
        continue
    if old not in members:
        sys.exit(f"{old} is not a member; the members are {', '.join(members)}")
    members[old]["host"] = new
    config["version"] += 1
    client.admin.command("replSetReconfig", config)
    while not is_settled(config["version"]):
        time.sleep(1)
    print(f"{old} is now {new}")
