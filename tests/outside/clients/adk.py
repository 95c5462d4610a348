import asyncio

from google.adk import Agent
from google.adk.runners import InMemoryRunner

asyncio.run(InMemoryRunner(Agent(name="greeter")).run_debug("Say hello."))
