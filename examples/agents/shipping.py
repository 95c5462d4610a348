"""shipping.py PORT: the specialist for parcels. It uses pydantic-ai."""

import os

from a2a.types import TaskState
from pydantic_ai import Agent, ModelHTTPError
from pydantic_ai.mcp import MCPToolset

from common import MODEL, TOOLS_URL, Reply, conclude, serve

os.environ["PYDANTIC_AI_NO_BANNER"] = "1"  # with its banner, the SDK also asks the internet for new versions
PROMPT = os.environ.get("PROMPT", "Use your tools to find the customer's parcel.")
agent = Agent(f"openai-chat:{MODEL}", instructions=f'{PROMPT} If you cannot help, begin with "Sorry".')


async def answer(text, task_id, headers):
    try:
        result = await agent.run(
            text, toolsets=[MCPToolset(TOOLS_URL, headers=headers)], model_settings={"extra_headers": headers}
        )
    except ModelHTTPError as e:  # for example, this agent's budget is used up
        return Reply(TaskState.TASK_STATE_FAILED, str(e))
    return conclude(result.output)


serve("shipping", "Finds parcels.", answer)
