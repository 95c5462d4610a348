"""triage.py PORT: hands each question to the right specialist. It uses the OpenAI Agents SDK."""

import os
from typing import Literal

from a2a.types import TaskState
from agents import Agent, ModelSettings, RunConfig, Runner, set_default_openai_api, set_tracing_disabled
from pydantic import BaseModel

from common import MODEL, Reply, call, serve

PROMPT = os.environ.get(
    "PROMPT", "Choose who answers the customer: billing for invoices and refunds, shipping for parcels, or nobody."
)

# The SDK's documentation recommends these two settings for providers other than OpenAI.
set_default_openai_api("chat_completions")
set_tracing_disabled(True)


class Choice(BaseModel):
    specialist: Literal["billing", "shipping", "nobody"]


agent = Agent(name="triage", instructions=PROMPT, model=MODEL, output_type=Choice)
waiting = {}  # for each task that waits for the customer: the specialist, and the id of its task


async def answer(text, task_id, headers):
    specialist, its_task = waiting.pop(task_id, (None, None))
    if not specialist:
        result = await Runner.run(
            agent, text, run_config=RunConfig(model_settings=ModelSettings(extra_headers=headers))
        )
        specialist = result.final_output.specialist
    if specialist == "nobody":
        return Reply(TaskState.TASK_STATE_REJECTED, "I can only help with invoices, refunds and parcels.")
    reply = await call(specialist, text, its_task, headers)
    if reply.state == TaskState.TASK_STATE_INPUT_REQUIRED:
        waiting[task_id] = specialist, reply.task_id
    return reply


serve("triage", "Answers questions about your orders.", answer)
