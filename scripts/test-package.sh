#!/bin/bash
# Installs the package of scripts/package.sh in a new Debian and runs a node there. Then runs the static program in an
# empty directory.
#
#   scripts/test-package.sh [SUITE]
#
# Needs root and debootstrap. The node uses ports 7400 and 7401 in its own network namespace.
set -euo pipefail
cd "$(dirname "$0")/.."
suite=${1:-bookworm}
. scripts/debian-root.sh
inside sh -c 'dpkg --install /tmp/*.deb'
inside ringway --version
inside dpkg --status ringway | grep '^Maintainer: .* <.*@.*>$'
inside test -s /usr/share/man/man1/ringway-members-add.1.gz
inside test -s /usr/share/bash-completion/completions/ringway
inside ringway secret new /etc/ringway/secret
inside chown ringway /etc/ringway/secret
inside ringway config check --config /etc/ringway/node.toml
inside ringway config permit --config /etc/ringway/node.toml
cat > "$root/tmp/node.sh" <<'SH'
set -e
setpriv --reuid ringway --regid ringway --clear-groups ringway node --config /etc/ringway/node.toml --bootstrap &
for _ in $(seq 100); do
    ringway status --endpoint 127.0.0.1:7401 --check >/dev/null 2>&1 && break
    sleep 0.1
done
echo content > /tmp/file
install -o ringway /tmp/file /var/lib/ringway/node/shard-0000/segments/file
ringway register --endpoint 127.0.0.1:7401 --secret-file /etc/ringway/secret file
ringway status --endpoint 127.0.0.1:7401 --check
kill %1
wait %1
SH
alone /tmp/node.sh
inside dpkg --purge ringway
inside test -s /var/lib/ringway/node/shard-0000/segments/file
if [ ! -e target/package/ringway ]; then
    echo "skipped: the static program, as scripts/package.sh has not built it"
    echo "$0: all checks of the package passed"
    exit
fi
# An empty directory with the program, /proc and /dev is like a container.
mkdir -p "$root"/empty/{dev,proc}
cp target/package/ringway "$root/empty/"
mount --bind /dev "$root/empty/dev"
mount -t proc proc "$root/empty/proc"
unshare --net /bin/bash -s "$root/empty" <<'SH'
ip link set lo up && chroot "$1" /ringway up --nodes 1 --exit-when-synced --root /data
SH
echo "$0: all checks passed"
