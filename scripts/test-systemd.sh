#!/bin/bash
# Runs the unit of the package of scripts/package.sh under a real systemd, in a new Debian and in namespaces of its own.
#
#   scripts/test-systemd.sh [SUITE]
#
# tests/package/systemd.sh has the checks. Needs root, debootstrap and cgroup2.
set -euo pipefail
cd "$(dirname "$0")/.."
suite=${1:-bookworm} more=,systemd,dbus
unified=$(awk '$3 == "cgroup2" {print $2; exit}' /proc/mounts)
[ -n "$unified" ] || { echo "skipped: $0, as there is no cgroup2"; exit 0; }
. scripts/debian-root.sh
# systemd empties /tmp at its start.
mv "$root"/tmp/*.deb "$root/root/ringway.deb"
cp tests/package/systemd.sh "$root/root/check.sh"
cat >"$root/etc/systemd/system/check.service" <<'UNIT'
[Service]
Type=oneshot
ExecStart=/bin/bash /root/check.sh
StandardOutput=append:/root/output
StandardError=append:/root/output
TimeoutStartSec=300
UNIT
cat >"$root/etc/systemd/system/check.target" <<'UNIT'
[Unit]
Wants=check.service
After=check.service
AllowIsolate=yes
UNIT
# systemd gets a cgroup of its own, and sees no other one.
group=$unified$(sed -n 's/^0:://p' /proc/self/cgroup)/ringway-test-$$
mkdir "$group"
cat >"$root/root/init.sh" <<'SH'
mount -t proc proc /proc
# systemd would apply the settings of its Debian to the kernel of this host.
mount --bind -o ro /proc/sys /proc/sys || exit
umount -l /mnt
mount -t sysfs -o ro sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t tmpfs tmpfs /run
exec /usr/bin/env -i container=ringway PATH=/usr/sbin:/usr/bin /lib/systemd/systemd --unit=check.target
SH
(
    echo "$BASHPID" >"$group/cgroup.procs"
    exec timeout -s KILL 360 unshare --net --pid --fork --kill-child --mount --uts --ipc --cgroup /bin/bash -c "
        ip link set lo up && mount --bind '$root' '$root' && cd '$root' && pivot_root . mnt &&
            exec chroot . /bin/bash /root/init.sh"
) >"$root/root/console" 2>&1 || true # systemd ends its namespace by a signal.
find "$group" -depth -type d -exec rmdir {} + || true
[ -e "$root/root/passed" ] || { tail -n 60 "$root/root/console" "$root/root/output" >&2; exit 1; }
echo "$0: all checks passed"
