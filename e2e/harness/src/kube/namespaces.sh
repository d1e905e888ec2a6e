# Prepares the cluster's new mount and network namespaces, and then keeps them alive.
# The arguments are the folders that stay visible and writable.
set -euo pipefail
mount() { command mount --no-mtab --no-canonicalize "$@"; }
read_only() { mount -o remount,bind,ro "$1"; }

# The kubelet, containerd and the CNI plugins write to fixed paths in these three folders.
kept=()
for folder in "$@"; do
    exec {descriptor}<"$folder"
    kept+=("$descriptor")
done
for folder in /run /var/lib /var/log; do mount -t tmpfs -o mode=755 flower-e2e $folder; done
for descriptor in "${kept[@]}"; do
    mkdir -p "$1"
    mount --bind "/proc/self/fd/$descriptor" "$1"
    exec {descriptor}<&-
    shift
done
mkdir /run/tmp /run/settings
read_only /
read_only /sys

# Only the network's settings belong to the namespace. A kubelet insists on setting six others,
# such as a reboot after any driver's fault, so it gets copies.
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
read_only /proc/sys
for setting in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops} kernel/keys/root_max{keys,bytes}; do
    cat /proc/sys/$setting >/run/settings/${setting##*/}
    mount --bind /run/settings/${setting##*/} /proc/sys/$setting
done

echo 1 >/proc/sys/net/ipv4/ip_forward
echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
# A Service without endpoints refuses every connection at once.
echo 0 >/proc/sys/net/ipv4/icmp_ratelimit
for links in all default; do echo 0 >/proc/sys/net/ipv4/conf/$links/send_redirects; done

# Pods' mounts must propagate between the kubelet and the containers. None reaches the host,
# because `unshare` has made these mounts its slaves.
mount --make-rshared /
touch /run/flower-e2e-ready
exec sleep infinity
