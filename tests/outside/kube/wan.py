"""wan.py MS - a link between two new devices, wan and wan-far, that delays each packet. It needs no netem in the kernel."""

import collections
import fcntl
import os
import select
import struct
import sys
import time

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def device(name):
    fd = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH", name, IFF_TUN | IFF_NO_PI))
    return fd


def main():
    near, far, delay = device(b"wan"), device(b"wan-far"), int(sys.argv[1]) / 1000
    queue = collections.deque()  # of (when it is due, device, packet)
    while True:
        for fd in select.select([near, far], [], [], max(0, queue[0][0] - time.monotonic()) if queue else None)[0]:
            queue.append((time.monotonic() + delay, far if fd == near else near, os.read(fd, 65536)))
        while queue and queue[0][0] <= time.monotonic():
            try:
                os.write(*queue.popleft()[1:])
            except OSError:  # the device is down
                pass


if __name__ == "__main__":
    main()
