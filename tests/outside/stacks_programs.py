"""stacks_programs.py NAME [ARGUMENT...]: the applications of stacks.py. Their clients keep their default settings.

A load prints "ok" or "failed: REASON" for each call, until SIGTERM. Most clients silently repeat a call that has failed,
so a load also reports such a repetition as a failure, if its client shows it.
Each program imports only its own client, because the imports take seconds.
"""

import asyncio
import io
import itertools
import os
import signal
import sys
import threading
import time
import urllib.request

PAUSE_S = 0.5
stopping = threading.Event()


def report(failure=None):
    os.write(1, (f"failed: {' '.join(str(failure).split())[:400]}\n" if failure else "ok\n").encode())


def rounds():
    return itertools.takewhile(lambda _: not stopping.is_set(), itertools.count())


def call(function, *args, is_right=lambda result: True, **kw):
    """Makes one call, and reports it. Returns its result, or None if it has raised an exception."""
    try:
        result = function(*args, **kw)
        report(None if is_right(result) else f"wrong result: {result!r}")
        return result
    except Exception as e:
        report(repr(e))


# ---- etcd ----


def etcd():
    import aetcd

    run = asyncio.new_event_loop().run_until_complete
    client = aetcd.Client("etcd")
    for n in rounds():
        call(run, client.put(b"counter", b"%d" % n))
        call(run, client.get(b"counter"), is_right=lambda found: found.value == b"%d" % n)
        time.sleep(PAUSE_S)


def etcd_watch():
    """Makes a single call, which stays open. Each event counts as a result, and none may be missing."""
    import aetcd

    async def watch():
        last = None
        async for event in await aetcd.Client("etcd").watch(b"counter"):
            report(None if last in (None, event.kv.version - 1) else f"version {event.kv.version} came after {last}")
            last = event.kv.version

    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    call(asyncio.run, watch(), is_right=lambda _: False)


# ---- MongoDB ----


def mongo(uri):
    import pymongo

    class Attempts(pymongo.monitoring.CommandListener):
        started = succeeded = lambda self, event: None

        def failed(self, event):
            report(f"an attempt of {event.command_name} at {event.connection_id}: {event.failure}")

    notes = pymongo.MongoClient(uri, event_listeners=[Attempts()]).test.notes
    for n in rounds():
        note = {"n": n}
        call(notes.insert_one, note)
        call(notes.find_one, {"_id": note["_id"]}, is_right=lambda found: found == note)
        time.sleep(PAUSE_S)


def mongo_initiate(*hosts):
    """Creates the replica set, and waits until all members serve."""
    import pymongo

    admin = pymongo.MongoClient(directConnection=True).admin
    admin.command(
        "replSetInitiate", {"_id": "rs", "members": [{"_id": n, "host": host} for n, host in enumerate(hosts)]}
    )
    while sorted(member["stateStr"] for member in admin.command("replSetGetStatus")["members"]) != [
        "PRIMARY",
        "SECONDARY",
        "SECONDARY",
    ]:
        time.sleep(1)


# ---- Temporal ----


def temporal():
    from temporalio.client import Client

    run = asyncio.new_event_loop().run_until_complete
    client = call(run, Client.connect("temporal:7233"))
    for n in rounds():
        result = client.execute_workflow("Archive", f"note {n}", id=f"archive-{n}", task_queue="notes")
        call(run, asyncio.wait_for(result, 60), is_right=lambda stored: stored == f"note {n}")
        time.sleep(4 * PAUSE_S)


def temporal_worker():
    """Its activity stores a note in S3. Nobody uses the queue "idle", so the polls of that queue last their full minute."""
    from temporalio import activity
    from temporalio.client import Client
    from temporalio.worker import Worker

    from stacks_workflow import Archive

    store = s3_client("http://s3:9000")

    @activity.defn(name="store")
    async def store_note(text: str) -> str:
        await asyncio.to_thread(call, store.put_object, Bucket="notes", Key=text, Body=text.encode())
        return text

    async def work():
        client = await Client.connect("temporal:7233")
        async with Worker(client, task_queue="notes", workflows=[Archive], activities=[store_note]):
            async with Worker(client, task_queue="idle", activities=[store_note]):
                await asyncio.to_thread(stopping.wait)

    asyncio.run(work())


# ---- S3 ----


def s3_client(url):
    import boto3

    def on_response(parsed, **_):
        if parsed["ResponseMetadata"].get("RetryAttempts"):
            report(f"boto3 has repeated a call: {parsed['ResponseMetadata']}")

    client = boto3.client("s3", endpoint_url=url)
    client.meta.events.register("after-call.s3", on_response)
    return client


def s3_create():
    s3_client("http://s3:9000").create_bucket(Bucket="notes")


def s3(url):
    """The signature covers the host and the path, so the key has characters that a proxy might normalize."""
    client, large = s3_client(url), os.urandom(9 << 20)  # boto3 transfers more than 8 MiB in parts
    where = {"Bucket": "notes", "Key": f"{os.getpid()}/a b+c%2F;ü=.txt"}

    def download():
        client.download_fileobj(Fileobj=(file := io.BytesIO()), **where)
        return file.getvalue() == large

    for n in rounds():
        body = b"%d" % n
        call(client.put_object, Body=body, **where)
        call(lambda: client.get_object(**where)["Body"].read(), is_right=body.__eq__)
        call(
            lambda: urllib.request.urlopen(client.generate_presigned_url("get_object", where)).read(),
            is_right=body.__eq__,
        )
        if n % 10 == 0:
            call(client.upload_fileobj, io.BytesIO(large), **where)
            call(download, is_right=bool)
        call(client.delete_object, **where)
        time.sleep(4 * PAUSE_S)


# ---- a chat interface ----


def chat_server(name):
    """Gradio keeps a conversation in the memory of one process. Each reply has the server's name, and the number of the turn."""
    import gradio

    def reply(message, history):
        yield "..."
        yield f"{name} {len(history) // 2}"

    gradio.ChatInterface(reply, api_name="chat").launch(prevent_thread_lock=True)
    stopping.wait()


def chat(servers_file=os.devnull):
    """Holds conversations of three turns, and notes which server has held each."""
    import gradio_client

    for _ in rounds():
        if client := call(gradio_client.Client, "http://chat/", verbose=False):
            for turn in range(3):
                reply = call(
                    lambda: client.submit("hello", api_name="/chat").result(60),
                    is_right=lambda text: text.endswith(f" {turn}"),
                )
                time.sleep(2 * PAUSE_S)
            client.close()
            with open(servers_file, "a") as file:
                print(str(reply).split()[0], file=file)
        time.sleep(PAUSE_S)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    globals()[sys.argv[1]](*sys.argv[2:])
