# packages.sh - installs what the commands of ./run need, with apt and pip. ./run reads this file, and
# provides $here, say and quietly. Package lists are unquoted on purpose, so that the shell splits them.
# shellcheck shell=sh disable=SC2034,SC2086,SC2154

# ---- packages --------------------------------------------------------------------------------

library_packages="libc6-dev libuv1-dev libssl-dev libnghttp2-dev libmsgpack-dev libyaml-dev \
libjansson-dev libc-ares-dev libprotobuf-c-dev libcjose-dev libsqlite3-dev"
build_packages="gcc pkg-config meson ninja-build $library_packages \
protobuf-c-compiler libjs-chart.js"
test_packages='libcmocka-dev openssl iproute2 nftables'
test_modules='python3-pytest python3-cryptography python3-jwt python3-nacl' # see ensure_tests
browser_packages='chromium fonts-dejavu-core'
llhttp_version=9.2.1 # strict by default, and the first version that Debian packages as a library
native=$(dpkg --print-architecture 2>/dev/null) || :
foreign= # in a cross build, the suffix of the libraries' packages: ":arm64"

have() {
    command -v "$1" >/dev/null 2>&1
}

has_apt=
! have dpkg-query || ! have apt-get || has_apt=yes

# Debian keeps the name of a renamed package as an alias, which the new package "provides". For
# example, libmsgpack-dev has become libmsgpack-c-dev.
aliases() { # prints the aliases of the installed packages, one per line
    dpkg-query -W -f '${db:Status-Status} ${Provides}\n' | sed -n 's/^installed //p' | tr , '\n' |
        sed 's/^ //; s/ .*//'
}

missing() { # missing PACKAGE[:ARCH]...: prints those that are not installed, one per line
    installed=$(dpkg-query -W -f '${db:Status-Status} ${Package}:${Architecture}\n' "$@" 2>/dev/null |
        sed "s/:all\$//; s/:$native\$//")
    provided=$(aliases)
    for package in "$@"; do
        printf '%s\n' "$installed" "$provided" | grep -qxF -e "installed $package" -e "$package" ||
            printf '%s\n' "$package"
    done
}

installed_version() { # installed_version PACKAGE: prints nothing if it is not installed
    dpkg-query -W -f '${db:Status-Status} ${Version}\n' "$1" 2>/dev/null |
        sed -n 's/^installed //p' | sed 1q
}

# Either libllhttp-dev or node-llhttp works, so use the one that is installed. Only Debian 12's
# node-llhttp has the C files, so look for the files and not for the package.
llhttp_installed() {
    is_at_least "$(installed_version "libllhttp-dev${foreign:-:$native}")" "$llhttp_version" ||
        [ -f /usr/share/llhttp/llhttp.c ]
}

candidate_of() { # candidate_of PACKAGE: prints the version that apt would install
    LC_ALL=C apt-cache policy "$1" | sed -n 's/^ *Candidate: \([0-9].*\)/\1/p'
}

# Each start of apt-cache can take a second, so `ensure` asks once for all missing packages.
policy=

offered_version() { # offered_version PACKAGE: of the installed package, or of the one that apt has
    {
        installed_version "$1"
        printf '%s\n' "$policy" | sed -n "/^$1:\$/,/Candidate:/s/^ *Candidate: \([0-9]\)/\1/p"
    } | sed 1q | grep . ||
        LC_ALL=C apt-cache showpkg "$1" | sed -n '/^Reverse Provides:/{n;s/^[^ ]* \([^ ]*\).*/\1/p;}'
}

llhttp_package() {
    if ! is_at_least "$(candidate_of libllhttp-dev)" "$llhttp_version" &&
        candidate_of node-llhttp | grep -q '^8\.'; then # the version of Debian 12
        echo node-llhttp
    else
        echo "libllhttp-dev$foreign"
    fi
}

# The dashboard embeds one file of node-dagre-layout. Installing that package would add Node.js and
# 200 other packages, so it is only unpacked. The file contains parts of the other two packages.
dagre=nodejs/dagre/dist/dagre.min.js
dagre_packages='node-dagre-layout node-graphlibrary node-lodash'
unpacked=/usr/local/share/gossamer-build

js_installed() { # js_installed FILE
    [ -f "/usr/share/$1" ] || [ -f "$unpacked/usr/share/$1" ]
}

unpack_dagre() ( # keeps the script, the licenses and the versions
    folder=$(mktemp -d)
    trap 'rm -rf "$folder"' EXIT
    cd "$folder" || exit
    apt-get -q -o Acquire::Retries=3 -o APT::Sandbox::User=root download $dagre_packages || exit
    for package in $dagre_packages; do
        dpkg-deb --extract "$package"_*.deb . || exit
        # shellcheck disable=SC2016 # dpkg-deb expands the fields
        dpkg-deb --show --showformat '${source:Package} ${source:Version}\n' "$package"_*.deb \
            >"usr/share/doc/$package/source" || exit
    done
    for file in usr/share/doc/*/copyright usr/share/doc/*/source "usr/share/$dagre"; do
        $as_root install -D -m 644 "$file" "$unpacked/$file" || exit
    done
)

# What the build and the tests need, on any system. Each row has Debian's package, how to look for
# it elsewhere, the names that it may have there, and the lowest version, if one is known.
# tests/install/requirements.py compares the versions with meson.build and with the manual.
requirements="\
gcc                  program cc,gcc,clang
pkg-config           program pkg-config
meson                program meson                 1.0.0
ninja-build          program ninja
protobuf-c-compiler  program protoc-gen-c,protoc-c
libuv1-dev           library libuv                 1.44
libssl-dev           library libssl                3.0
libnghttp2-dev       library libnghttp2            1.52
libmsgpack-dev       library msgpack-c,msgpack     4.0
libyaml-dev          library yaml-0.1              0.2
libjansson-dev       library jansson               2.13
libc-ares-dev        library libcares              1.18
libprotobuf-c-dev    library libprotobuf-c         1.3
libcjose-dev         library cjose                 0.6.2
libsqlite3-dev       library sqlite3               3.34
libllhttp-dev        library libllhttp             $llhttp_version
libcmocka-dev        library cmocka                1.1.5
python3-pytest       module  pytest
python3-cryptography module  cryptography
python3-jwt          module  jwt
python3-nacl         module  nacl
openssl              program openssl
iproute2             program ip
nftables             program nft"

# Only the digits and dots count, so Debian's 1:9.2.1~rc-2 is 9.2.1.
is_at_least() { # is_at_least VERSION LOWEST
    plain=${1#*:}
    [ "$(printf '%s\n' "${plain%%[!0-9.]*}" "$2" | sort -V | sed 1q)" = "$2" ]
}

version_here() { # version_here KIND NAME,...: prints the version that is there, or fails
    for name in $(echo "$2" | tr , ' '); do
        case $1,$name in
        program,meson) meson --version ;;
        program,*) { have "$name" || [ -x "/usr/sbin/$name" ]; } && echo 0 ;;
        library,*) pkg-config --modversion "$name" ;;
        module,*) "$system_python" -c "import $name; print(0)" ;;
        esac 2>/dev/null && return
    done
    return 1
}

# Prints a line for each requirement among the packages that this system does not meet. With apt, a
# package also counts if apt can install a version that is new enough.
unmet() { # unmet PACKAGE...
    printf '%s\n' "$requirements" | while read -r package kind names lowest; do
        case " $* " in *" $package "*) ;; *) continue ;; esac
        offered=
        if [ "$has_apt" ]; then
            offered=$(offered_version "$package")
            [ "$offered" ] && is_at_least "$offered" "$lowest" && continue
        fi
        found=$(version_here "$kind" "$names") && is_at_least "$found" "$lowest" && continue
        if [ "$found$offered" ]; then
            state="this system has ${found:-$offered}"
        elif [ "$kind" = library ] && [ ! "$has_apt" ] && ! have pkg-config; then
            state='unknown without pkg-config'
        else
            state='not found'
        fi
        [ "$kind" != module ] || kind='Python module'
        echo "  the $kind $(echo "$names" | sed 's/,/ or /g')${lowest:+ $lowest or later}: $state"
    done
}

# README.md has the same two commands.
print_container_commands() {
    cat >&2 <<'END'

You can build gossamer and run the demo in a container instead, with docker or podman:
  docker build -t gossamer:dev -f Containerfile .
  docker run --rm -it -p 127.0.0.1:4192:4192 gossamer:dev demo --dashboard 0.0.0.0:4192
END
}

require() { # require PACKAGE...: exits if one of them is missing or too old, and apt cannot help
    lacking=$(unmet "$@")
    [ "$lacking" ] || return 0
    say 'nothing was installed, because this system lacks:'
    printf '%s\n' "$lacking" 'docs/reference/packaging.md lists all dependencies.' >&2
    print_container_commands
    exit 77
}

has_scripts() {
    js_installed javascript/chart.js/chart.min.js && js_installed "$dagre"
}

report_scripts() {
    has_scripts || say 'without Chart.js or dagre, the dashboard will lack its charts or its graph'
}

apt_get() {
    # Use no pseudo-terminal, because dpkg warns if /dev/pts is missing. apt-get waits for dpkg's
    # lock, but not for the lock of the package lists, so update_lists retries.
    $as_root env DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 apt-get -q -y \
        -o DPkg::Lock::Timeout=300 -o Dpkg::Use-Pty=0 -o Acquire::Retries=3 "$@"
}

update_lists() {
    tries=0
    log=$(mktemp)
    until apt_get update >"$log" 2>&1; do
        tries=$((tries + 1))
        if [ "$tries" -ge 60 ] || ! grep -q 'Could not get lock' "$log"; then
            # The old lists may be enough. If not, the installation reports what is missing.
            say 'apt-get update failed; continuing with the existing package lists'
            break
        fi
        sleep 5
    done
    rm -f "$log"
}

become_root() { # sets $as_root, or fails
    as_root=
    [ "$(id -u)" -ne 0 ] || return 0
    as_root=sudo
    have sudo
}

# The dashboard's scripts are optional, so we go on without those that we cannot get.
ensure() { # ensure PACKAGE...: installs those that are missing, llhttp and dagre
    if [ ! "$has_apt" ]; then
        [ -f /usr/share/llhttp/llhttp.c ] || set -- "$@" libllhttp-dev
        require $build_packages "$@"
        report_scripts
        return 0
    fi
    need=$(missing "$@" | tr '\n' ' ')
    llhttp=yes
    llhttp_installed || llhttp=
    if [ -z "$need" ] && [ "$llhttp" ] && js_installed "$dagre"; then
        require "$@"
        return 0
    fi
    if ! become_root; then
        [ "$llhttp" ] || need="${need}libllhttp-dev (on Debian 12: node-llhttp)"
        if [ "$need" ] && [ "$need" != 'libjs-chart.js ' ]; then
            say "installing packages needs root or sudo. Missing: $need"
            say 'ask an administrator to install those, or to run ./run setup'
            print_container_commands
            exit 77
        fi
        require "$@"
        report_scripts
        return 0
    fi
    began=$(date +%s)
    if [ "$foreign" ] && ! dpkg --print-foreign-architectures | grep -qx "${foreign#:}"; then
        say "adding the architecture ${foreign#:} to dpkg"
        $as_root dpkg --add-architecture "${foreign#:}"
    fi
    update_lists
    [ "$llhttp" ] || need="$need$(llhttp_package)"
    policy=$(LC_ALL=C apt-cache policy $need)
    require "$@" $need
    [ "$(offered_version libjs-chart.js)" ] || need=$(echo "$need" | sed 's/libjs-chart.js //')
    [ -z "$need" ] || say "installing: $need"
    if ! quietly apt_get install --no-install-recommends $need; then
        say 'the packages above could not be installed'
        print_container_commands
        exit 1
    fi
    if ! js_installed "$dagre" && [ "$(candidate_of node-dagre-layout)" ]; then
        say "unpacking into $unpacked: $dagre_packages"
        quietly unpack_dagre || exit 1
    fi
    report_scripts
    say "downloaded and installed in $(($(date +%s) - began)) s"
}

need_apt() { # need_apt COMMAND
    if [ ! "$has_apt" ]; then
        say "$1 needs Debian, and this system has no apt."
        print_container_commands
        exit 77
    fi
}

ensure_arm64() { # ensure_arm64 PACKAGE...: also the cross compiler, its libraries and the emulator
    foreign=:arm64
    set -- "$@" gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
    for library in pkgconf $library_packages; do
        set -- "$@" "$library:arm64"
    done
    # Debian has libcjose-dev for one architecture at a time. The next native build swaps it back.
    ensure ${build_packages%libcjose-dev*} ${build_packages#*libcjose-dev} "$@"
}

# ---- Python ----------------------------------------------------------------------------------

# We develop with the version in .python-version, so we use the `python3` of PATH if it is at least
# that new. Otherwise we use the distribution's Python, because a bare Debian has no other one.
system_python=/usr/bin/python3
python=$(python3 -c 'import sys
if sys.version_info >= tuple(map(int, open(sys.argv[1]).read().split("."))):
    print(sys.executable)' "$here/.python-version" 2>/dev/null) || :
python=${python:-$system_python}

# Debian lacks these tools, or has old versions. So each set gets a Python of its own, with the
# versions of .ci/requirements-NAME.txt.
ensure_tools() { # ensure_tools NAME: sets $tools to the folder with their programs
    wanted=$here/.ci/requirements-$1.txt
    venv=$here/build-tools/$1
    tools=$venv/bin
    contents=$(echo "$python" && cat "$wanted")
    [ ! -x "$tools/python" ] || [ "$contents" != "$(cat "$venv/installed.txt" 2>/dev/null)" ] || return 0
    "$python" -c 'import ensurepip' 2>/dev/null || ensure python3-venv
    say "installing into $venv: ${wanted#"$here"/}"
    if ! quietly "$python" -m venv --clear "$venv" ||
        ! quietly "$tools/python" -m pip install --disable-pip-version-check -r "$wanted"; then
        say 'these tools could not be installed; check that pip can reach its package index'
        return 1
    fi
    printf '%s\n' "$contents" >"$venv/installed.txt"
}

# The distribution's Python gets the tests' modules from apt, and any other one gets them from pip.
ensure_tests() { # ensure_tests PACKAGE...: also installs these; sets $test_python
    if [ "$python" = "$system_python" ]; then
        ensure $build_packages $test_packages $test_modules "$@"
        test_python=$python
    else
        ensure $build_packages $test_packages "$@"
        ensure_tools test
        test_python=$tools/python
    fi
}
