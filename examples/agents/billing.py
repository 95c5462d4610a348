"""billing.py PORT: the specialist for invoices and refunds. It uses LangGraph, through LangChain's create_agent."""

import os

from a2a.types import TaskState
from fastmcp.client.transports import StreamableHttpTransport
from langchain.agents import create_agent
from langchain.mcp import MCPAdapter
from langchain_openai import ChatOpenAI
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.types import Command

from common import MODEL, TOOLS_URL, Reply, conclude, serve

PROMPT = os.environ.get("PROMPT", "Use your tools to help with invoices and refunds.")
memory = InMemorySaver()


async def answer(text, task_id, headers):
    async with MCPAdapter(StreamableHttpTransport(TOOLS_URL, headers=headers)) as tools:
        agent = create_agent(
            ChatOpenAI(model=MODEL, default_headers=headers),
            await tools.list_tools(),
            checkpointer=memory,
            system_prompt=f'{PROMPT} If you cannot help, begin with "Sorry".',
        )
        thread = {"configurable": {"thread_id": task_id}}

        # The tool `refund` asks for a confirmation. That interrupts the graph, and the task's next turn resumes it.
        if interrupts := (await agent.aget_state(thread)).interrupts:
            key = interrupts[0].value["requests"][0]["key"]
            turn = Command(
                resume={"responses": {key: {"action": "accept", "content": {"confirmed": text.lower() == "yes"}}}}
            )
        else:
            turn = {"messages": [{"role": "user", "content": text}]}
        result = await agent.ainvoke(turn, thread)

    if interrupts := result.get("__interrupt__"):
        return Reply(TaskState.TASK_STATE_INPUT_REQUIRED, interrupts[0].value["requests"][0]["message"])
    return conclude(result["messages"][-1].text)


serve("billing", "Explains invoices, and refunds orders.", answer)
