import asyncio

from google.adk.agents.remote_a2a_agent import RemoteA2aAgent
from google.adk.runners import InMemoryRunner

# ADK accepts http:// only for loopback, both here and in the card.
agent = RemoteA2aAgent("greeter", "http://greeter.localhost/.well-known/agent-card.json")
last = asyncio.run(InMemoryRunner(agent).run_debug("Say hello.", quiet=True))[-1]
print(last.error_message or last.content.parts[0].text)
