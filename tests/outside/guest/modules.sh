#!/bin/bash
# modules.sh - runs on the machine of `./run outside modules`. It keeps the kernel from loading two modules,
# and then runs the tests of pods that are written for such a kernel.
set -eu
uname -sr
install gossamer gossamer-cni /usr/local/bin
tar -xf tests.tar
printf 'install %s /bin/false\n' nft_socket nft_fib_inet >/etc/modprobe.d/blocked.conf
# private.py is not used, because it looks for one of these modules. This whole machine is private.
touch /etc/gossamer-private
ip link set lo up
status=0
GOSSAMER_BIN=/usr/local/bin/gossamer SMALL_KERNEL=1 unshare --pid --fork --mount-proc \
    python3 -B -m pytest -v -rs -p no:cacheprovider tests/net/test_pods.py -k small_kernel || status=$?
if grep -E '^nft_(socket|fib_inet) ' /proc/modules; then
    echo 'FAILED a blocked module was loaded'
    exit 1
fi
exit $status
