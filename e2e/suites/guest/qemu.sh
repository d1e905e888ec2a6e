# What both guests need from the host: its distribution's kernel and QEMU, and a temporary folder.
# Scripts source this file.

repository=$(cd -P "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd -P)
unpack=$repository/e2e/harness/host/unpack

fail() { echo "error: $*" >&2; exit 2; }

# Sets `distribution`, `codename` and `kernel_package`, or fails on a host that has no recipe.
identify_host() {
    local supported="the guests need Debian 12 or later, or Ubuntu 24.04 or later, on x86-64"
    [ "$(uname -sm)" = "Linux x86_64" ] || fail "$supported; this is $(uname -sm)"
    [ -r /etc/os-release ] || fail "$supported; this host has no /etc/os-release"
    local version
    IFS=: read -r distribution version codename < <(. /etc/os-release && echo "${ID:-}:${VERSION_ID:-}:${VERSION_CODENAME:-}")
    case $distribution:$version in
        debian:12) kernel_package=linux-image-6.12-amd64 ;;
        debian:1[3-9] | debian:) kernel_package=linux-image-amd64 ;;
        ubuntu:2[4-9].*) kernel_package=linux-image-virtual ;;
        *) fail "$supported; this is $distribution $version" ;;
    esac
}

# Sets `tools` to the unpacked emulator. The firmware is named so that it lies beside QEMU on any host.
unpack_tools() {
    tools=$("$unpack" qemu-system-x86 qemu-system-common qemu-system-data seabios e2fsprogs xz-utils zstd)
}

# Sets `work` to a folder that is removed at the exit, after any background job has ended.
create_work_folder() {
    # /tmp is often a tmpfs, and disk images are large.
    work=$(mktemp -d "${TMPDIR:-/var/tmp}/flower-guest-XXXXXX")
    work=$(realpath "$work")
    trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf --one-file-system "$work"' EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM HUP
}

# interruptible COMMAND...: bash delays its traps during a foreground command, but not during `wait`.
interruptible() {
    "$@" &
    wait $!
}

# create_disk FILE SIZE FOLDER: a sparse ext4 image with the contents of the folder.
create_disk() {
    "$tools/bin/mke2fs" -q -t ext4 -E lazy_itable_init=0,assume_storage_prezeroed=1 -d "$3" "$1" "$2" >/dev/null
}

# escape PATH: the path as a value in a list of QEMU's options.
escape() { echo "${1//,/,,}"; }

# boot SECONDS KERNEL_ARGUMENTS QEMU_OPTION...: emulates a machine without a network device until it
# powers off. The first serial port is printed. The guest writes its exit status to the second, and
# that is returned; a guest that writes none has failed.
boot() {
    local seconds=$1 arguments=$2 outcome=0 status
    shift 2
    mkfifo "$work/console"
    cat "$work/console" &
    local printer=$!
    # The guest's clock advances by a nanosecond for each instruction, and in real time only while it is
    # idle. So a slow or busy host does not make its programs miss their heartbeats and time limits.
    # Nehalem has no AVX, which is slower to emulate than the code that programs use without it.
    QEMU_MODULE_DIR=$tools/root/usr/lib/x86_64-linux-gnu/qemu interruptible \
        timeout --foreground --kill-after=10 "$seconds" "$tools/bin/qemu-system-x86_64" \
        -L "$tools/root/usr/share/qemu" -L "$tools/root/usr/share/seabios" \
        -accel tcg -icount shift=0 -cpu Nehalem -smp 1 -nodefaults -nic none -display none -no-reboot \
        -serial file:/dev/fd/3 -serial "file:$work/status" \
        -append "console=ttyS0 loglevel=3 panic=-1 no_timer_check mitigations=off cgroup_no_v1=all psi=1 $arguments" \
        "$@" 3>"$work/console" || outcome=$?
    wait "$printer"
    case $outcome in
        0) ;;
        124) fail "the guest was stopped after $seconds seconds" ;;
        *) fail "qemu-system-x86_64 exited with $outcome" ;;
    esac
    status=$(tr -d '\r\n' <"$work/status")
    [[ $status =~ ^[0-9]+$ ]] || fail "the guest stopped before its command had finished"
    return "$status"
}
