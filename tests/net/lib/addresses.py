"""An IP address for each node and application: all of them use the same ports, as on real machines.

Loopback has 16 million addresses. A test process claims 127.X.*.* for itself, so that several can
run beside each other. Outgoing connections leave from 127.0.0.1 and never take a port away.
"""

import itertools
import socket


def _claim():
    """(X, the socket that holds the claim until this process ends)"""
    for x in range(2, 250):
        lock = socket.socket()
        try:
            lock.bind((f"127.{x}.0.1", 9999))
            lock.listen()
            return x, lock
        except OSError:
            lock.close()
    raise RuntimeError("no free part of 127.0.0.0/8")


_network, _lock = _claim()
_numbers = itertools.count(1)


def new_address():
    high, low = divmod(next(_numbers), 250)
    return f"127.{_network}.{high + 1}.{low + 1}"
