"""The instances of agents.py. Each one is a process that runs uvicorn."""

import asyncio
import logging
import multiprocessing
import os
import signal
import time

import uvicorn

import harness
from agents_workloads import Call

FORK = multiprocessing.get_context("fork")


class Application:
    """Works for as long as the call asks. Like most applications, it usually goes on if the caller has left.

    In a chain, `await call_next(call)` is its work, and it turns any failure of that into 500."""

    def __init__(self, service, behavior, now, call_next):
        self.service, self.behavior, self.now, self.call_next = service, behavior, now, call_next
        self.places, self.open_calls = asyncio.Semaphore(service.capacity), 0
        self.calls_during_fault = FORK.Value("i", lock=False)

    async def work(self, call):
        begin, end = self.service.fault_s
        behavior = self.behavior if begin <= self.now() < end else "healthy"
        self.calls_during_fault.value += behavior != "healthy"
        if call.content == "poison":
            os.kill(os.getpid(), signal.SIGKILL)
        if behavior == "failing" or call.content == "bad":
            return 500, []
        if behavior == "limited" and self.now() % 10 >= 9:
            return 429, [(b"retry-after", b"1")]  # on all instances at once, as if they shared a provider
        if behavior == "hanging":
            await asyncio.sleep(end - self.now())
        if self.service.refuses and self.places.locked():
            return 503, []
        async with self.places:
            if self.call_next:
                return 500 if await self.call_next(call) else 200, []
            await asyncio.sleep(call.takes * (5 if behavior == "slow" else 1))
        return 200, []

    async def respond(self, call, send):
        others, status = self.open_calls, "cancelled"
        self.open_calls += 1
        try:
            status, headers = await self.work(call)
        finally:
            self.open_calls -= 1
            logging.info("came at %.1f s, found %d others, ended at %.1f s: %s", call.at, others, self.now(), status)
        await send(
            {
                "type": "http.response.start",
                "status": status,
                "headers": [(b"content-type", b"application/json"), (b"content-length", b"2"), *headers],
            }
        )
        await send({"type": "http.response.body", "body": b"{}"})

    async def __call__(self, scope, receive, send):
        if scope["type"] != "http":
            return
        has_more = True
        while has_more:
            message = await receive()
            if message["type"] == "http.disconnect":
                return
            has_more = message["more_body"]
        headers = dict(scope["headers"])
        call = Call(self.now(), None, float(headers[b"x-seconds"]), headers[b"x-content"].decode())
        response = asyncio.create_task(self.respond(call, send))
        if self.service.cancels:
            await receive()  # returns when the caller has left, or the response is complete
            response.cancel()
        else:
            await response


class Server(uvicorn.Server):
    async def main_loop(self):
        """Uvicorn wakes up ten times a second to look for signals. In 170 processes, that would take too much CPU."""
        await asyncio.Event().wait()


class Instance:
    def __init__(self, application, ip, port, keep_alive_s):
        self.application, self.ip, self.port, self.keep_alive_s = application, ip, port, keep_alive_s
        self.process = FORK.Process(target=self.supervise if application.service.restart_s else self.serve)

    def serve(self):
        logging.basicConfig(
            filename=harness.folder / f"uvicorn-{self.ip}-{self.port}.log",
            level=logging.INFO,
            format="%(asctime)s %(message)s",
        )
        config = uvicorn.Config(
            self.application,
            self.ip,
            self.port,
            log_config=None,
            access_log=False,
            timeout_keep_alive=self.keep_alive_s,
        )
        asyncio.run(Server(config).serve())

    def supervise(self):
        while True:
            server = FORK.Process(target=self.serve)
            server.start()
            server.join()
            if server.exitcode != -signal.SIGKILL:
                return  # not the crash that the workload intends
            time.sleep(self.application.service.restart_s)
