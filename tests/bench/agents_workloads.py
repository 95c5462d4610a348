"""The workloads of agents.py: which calls arrive when, and how the servers behave."""

import collections
import dataclasses
import math

# The name of a service selects its policy in the article.
NO_POLICY, BREAKER, RETRIES = "specialist-agent-svc", "tool-service-svc", "llm-gateway-svc"
PROVIDER = "llm"  # is outside the mesh
CHAT = "/v1/chat/completions"
SECONDS, GIVE_UP_S, CALLERS = 300, 30, 6
PATIENT_S = 600  # the timeout of OpenAI's client

# `content` is "good", "bad" (any instance responds with 500) or "poison" (any instance crashes).
Call = collections.namedtuple("Call", "at caller takes content is_counted", defaults=("good", True))


@dataclasses.dataclass
class Service:
    host: str = NO_POLICY
    instances: tuple = ("healthy",) * 3  # how each one behaves; see agents_servers.Application
    fault_s: tuple = (-math.inf, 3600)  # outside this period, all instances are healthy
    capacity: int = 1000  # calls that an instance works on at once; further ones wait inside it
    refuses: bool = False  # further calls get 503 instead
    cancels: bool = False  # an instance drops a call whose caller has left, as model servers do
    restart_s: float = 0  # after a crash; with 0, the instance stays down
    slots: int = 0  # the limit for each instance that the proxy is given, if any
    # These describe how the service is called:
    method: str = "POST"
    path: str = "/invoke"
    give_up_s: float = GIVE_UP_S
    tries: int = 1  # by the caller's own code


class Workload:
    """The callers call the first service. If there are several, each one calls the next.

    required(control) returns the highest figure that gossamer may have, given round robin's result. The figure is the
    number of failed calls, or with `counts_provider` the number of calls that the provider gets while it fails."""

    def __init__(self, about, calls, *services, required=None, zones=(), in_container=False, counts_provider=False):
        self.about, self.calls, self.services, self.required = about, calls, services or (Service(),), required
        self.zones, self.in_container, self.counts_provider = zones, in_container, counts_provider
        # Uvicorn's default is 5 s. On a busy machine, a few calls then fail because they meet the close of an idle
        # connection. That is the subject of idle-close, but it would blur a required figure as low as 4.
        self.keep_alive_s = 3600 if required else 5

    def has_broken_instance(self):
        return self.services[0].instances in (ONE_FAILS, ONE_HANGS)


# ---- services that have room ----


def heavy_tail(rng, median, longest):
    """One call in twenty takes five times the median, or more."""
    return min(max(median * rng.lognormvariate(0, 1), 0.2), longest)


def steady(rng, median=2, longest=25):
    for _ in range(SECONDS):
        yield Call(rng.uniform(0, SECONDS), rng.randrange(CALLERS), heavy_tail(rng, median, longest))


def quick(rng):
    """Even a slow instance finishes these before their callers give up."""
    return steady(rng, median=0.5, longest=5)


def fan_outs(rng):
    """An agent asks a few questions of any length, and then 24 similar ones at once."""
    for at in range(0, SECONDS, 25):
        caller = rng.randrange(2)
        yield from (Call(at, caller, heavy_tail(rng, 3, 12)) for _ in range(4))
        yield from (Call(at + 13, caller, rng.uniform(2, 4)) for _ in range(24))


def bursts(rng):
    """Two agents of one machine take turns, so at most 90 of the breaker's 100 places are ever needed."""
    for turn, at in enumerate(range(0, SECONDS, 40)):
        yield from (Call(at, turn % 2, rng.uniform(3, 4)) for _ in range(90))
        yield from (Call(at + 8, 1 - turn % 2, rng.uniform(3, 4)) for _ in range(40))


def at_idle_close(rng):
    """A call only meets the server's close if it arrives within a millisecond or so. So these aim at that moment."""
    at, takes, keep_alive = 0, 0.2, 5
    while at < SECONDS:
        yield from (Call(at, caller, takes) for caller in range(CALLERS))
        at += takes + keep_alive + rng.uniform(-0.002, 0.006)


TWO = ("healthy",) * 2
ONE_FAILS, ONE_HANGS, ONE_SLOW = ((*TWO, fault) for fault in ("failing", "hanging", "slow"))
WITH_ROOM = {
    "healthy": Workload("about one call a second, which takes 0.2 to 25 s", steady),
    "fan-out": Workload(
        "24 calls at once, to two instances that each work on four", fan_outs, Service(instances=TWO, capacity=4)
    ),
    "breaker": Workload(
        "bursts of 90 and 40 to two instances, within the article's circuit breaker", bursts, Service(BREAKER, TWO)
    ),
    "failing": Workload("like healthy, but one instance responds with 500", steady, Service(instances=ONE_FAILS)),
    "failing-breaker": Workload("the same under the article's circuit breaker", steady, Service(BREAKER, ONE_FAILS)),
    "hanging": Workload("like healthy, but one instance never responds", steady, Service(instances=ONE_HANGS)),
    "hanging-retries": Workload("the same under the article's retries", steady, Service(RETRIES, ONE_HANGS)),
    "slow": Workload("one instance takes five times as long", quick, Service(instances=ONE_SLOW)),
    "retry-after": Workload(
        "429 with `Retry-After: 1` for one second in ten, under the article's retries",
        quick,
        Service(RETRIES, ("limited",) * 3),
    ),
    "idle-close": Workload("each caller pauses for 5 s, after which uvicorn closes an idle connection", at_idle_close),
}


# ---- whole services in trouble ----


def pool(host=NO_POLICY, instances=TWO, **more):
    """Each instance works on eight calls at once. With the calls of flow(), it finishes two a second."""
    return Service(host, instances, capacity=8, **more)


def flow(*phases, callers=CALLERS, counted_from=0):
    """Calls of 2 to 6 s that arrive at random. Each phase is a pair: its seconds, and the calls a second."""

    def calls(rng):
        begin = 0
        for seconds, rate in phases:
            for _ in range(round(seconds * rate)):
                at = rng.uniform(begin, begin + seconds)
                yield Call(at, rng.randrange(callers), rng.uniform(2, 6), is_counted=at >= counted_from)
            begin += seconds

    return calls


def surge(seconds, afterwards, capacity=4):
    """The load is 70 % of the capacity, but after 30 s it rises to 150 % for `seconds`."""
    return flow((30, 0.7 * capacity), (seconds, 1.5 * capacity), (afterwards, 0.7 * capacity))


def mixed_with(content, times, count, good_calls):
    """At each of the times, the first caller also sends `count` calls that nobody could answer. Those are not counted."""

    def calls(rng):
        yield from good_calls(rng)
        for at in times:
            yield from (Call(at + number / 10, 0, 0, content, is_counted=False) for number in range(count))

    return calls


def at_most(count):
    return lambda _control: count


IN_TROUBLE = {
    "peer-fails": Workload(
        "two instances are at 80 % of their capacity, and after 90 s one responds with 500",
        flow((270, 3.2)),
        pool(instances=("healthy", "failing"), fault_s=(90, math.inf)),
        required=at_most(250),
    ),
    "surge-retries": Workload(
        "90 s at 1.5 times the capacity, under the article's retries; callers wait 10 minutes",
        surge(90, 270),
        pool(RETRIES, path=CHAT, give_up_s=PATIENT_S),
        required=at_most(10),
    ),
    "surge-refused": Workload(
        "120 s at 1.5 times the capacity; a full instance responds with 503",
        flow((30, 2.4), (120, 6), (75, 2.4)),
        pool(refuses=True),
        required=at_most(320),
    ),
    "bad-input": Workload(
        "bursts of calls that get 500 from any instance, under the article's circuit breaker",
        mixed_with("bad", range(30, 240, 60), 20, flow((240, 3), callers=2)),
        pool(BREAKER),
        required=at_most(4),
    ),
    "zones": Workload(
        "60 % load under the article's circuit breaker; the callers' zone has one instance of three",
        flow((200, 3.6), callers=2),
        pool(BREAKER, ("healthy",) * 3),
        zones=("a", "b", "b"),
        required=at_most(10),
    ),
    "poison": Workload(
        "GETs, of which four crash the instance that gets them; it is back after 15 s",
        mixed_with("poison", range(30, 300, 70), 1, flow((300, 2.4))),
        Service(method="GET", restart_s=15),
        required=at_most(25),
    ),
    "provider-fails": Workload(
        "a provider fails for 90 s behind a gateway that tries three times, under the article's retries",
        flow((30, 3), (90, 3), (30, 3)),
        Service(RETRIES, TWO, path=CHAT),
        Service(PROVIDER, ("failing",), fault_s=(30, 120), path=CHAT, give_up_s=PATIENT_S, tries=3),
        counts_provider=True,
        required=at_most(1100),
    ),
    "surge-queued": Workload(
        "120 s at 1.5 times the capacity; calls wait inside the instances",
        surge(120, 150),
        pool(),
        required=lambda control: 1.05 * control.failures,
    ),
    "surge-slots": Workload("the same with `slots: 8`", surge(120, 150), pool(slots=8), required=at_most(240)),
    "chain": Workload(
        "agent, tool, gateway and provider; only the calls after the provider's hang of 60 s count",
        flow((90, 2.4), (240, 575 / 240), counted_from=90),
        Service(instances=TWO),
        Service(BREAKER, TWO),
        pool(RETRIES, path=CHAT),
        Service(PROVIDER, ("hanging",), fault_s=(30, 90), path=CHAT, give_up_s=PATIENT_S),
        required=lambda control: control.with_noise(control.failures),
    ),
    "surge-container": Workload(
        "like surge-queued, but from a container, to three instances that drop abandoned calls",
        surge(120, 180, capacity=6),
        pool(instances=("healthy",) * 3, cancels=True),
        in_container=True,
        required=lambda control: control.with_noise(control.failures),
    ),
}

WORKLOADS = WITH_ROOM | IN_TROUBLE
