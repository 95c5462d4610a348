"""The workflow of stacks_programs.py. It needs a module of its own, because Temporal's sandbox imports that module again."""

import datetime

from temporalio import workflow


@workflow.defn
class Archive:
    @workflow.run
    async def run(self, text: str) -> str:
        return await workflow.execute_activity("store", text, start_to_close_timeout=datetime.timedelta(minutes=1))
