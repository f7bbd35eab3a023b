# shellcheck shell=bash
# Checks of the package and its unit. scripts/test-systemd.sh runs them inside a Debian of its own, and they end it.
grep -qzx container=ringway /proc/1/environ || { echo "run scripts/test-systemd.sh instead" >&2; exit 2; }
set -ex
trap 'journalctl --no-pager -u ringway | tail -n 30; systemctl poweroff --force' EXIT
export RINGWAY_ENDPOINT=127.0.0.1:7401
config=/etc/ringway/node.toml
cd /

unit() { systemctl show -P "$1" ringway; }
is() { [ "$(unit "$1")" = "$2" ]; }
fails() { ! "$@"; }
logged() { journalctl --identifier ringway | grep -F "$1"; }
soon() {
    local end=$((SECONDS + 60))
    until "$@"; do
        [ $SECONDS -lt $end ]
        sleep 0.2
    done
}
# The checks start the unit more often than systemd allows by default.
restart() {
    systemctl reset-failed
    systemctl restart ringway
}
ends_for_good() {
    fails restart
    is ActiveState failed
    is ExecMainStatus 3
    soon logged "$1"
}

: The installation starts nothing.
systemctl start dbus
dpkg --install /root/ringway.deb
is ActiveState inactive
is UnitFileState disabled
[ -z "$(systemd-analyze verify --man=no ringway.service 2>&1)" ]
systemctl enable ringway
cp $config /root/node.toml

: A missing secret and a bad configuration are failures without a restart.
ends_for_good /etc/ringway/secret
ringway secret new /etc/ringway/secret
chown ringway /etc/ringway/secret
sed -i '1i colour = 1' $config
ends_for_good colour
cp /root/node.toml $config

: The first start of a cluster founds it, and spends the permit.
ringway config permit --config $config
setpriv --reuid ringway --regid ringway --clear-groups ringway node --config $config --bootstrap &
soon ringway status --check -q
kill $!
wait $!
[ ! -s $config.permit ]
restart
ringway status --config $config
ringway cluster --check-at critical
first=$(unit MainPID)

: A reload is in force when it returns, and fails if the file is bad.
sed -i '1i admin_read_token = true' $config
systemctl reload ringway
fails ringway cluster --check-at critical
for line in 'colour = 1' 'log = "ringway=loud"'; do
    sed "1i $line" /root/node.toml >$config
    fails systemctl reload ringway
done

: A file without an admin address is taken up too.
sed '/^admin/d' /root/node.toml >$config
systemctl reload ringway
soon ringway cluster --check-at critical
cp /root/node.toml $config
is MainPID "$first"

: A killed node comes back.
kill -9 "$first"
soon is NRestarts 1
soon is ActiveState active
soon ringway status --check -q

: An upgrade loads the new unit, and leaves the node running.
second=$(unit MainPID)
sed -i 's/^Description=.*/Description=old/' "$(unit FragmentPath)"
systemctl daemon-reload
is Description old
dpkg --install /root/ringway.deb | grep 'systemctl restart ringway'
is Description 'Ringway node'
is MainPID "$second"
is UnitFileState enabled

: A stop answers a balancer with 503 before it closes its ports.
probed() (
    exec 3<>/dev/tcp/127.0.0.1/7401
    printf 'GET /-/ready HTTP/1.0\r\n\r\n' >&3
    grep -q "^HTTP/1.. $1" <&3
)
soon probed 200
sleep 2
probed 200
systemctl stop --no-block ringway
soon probed 503
soon is ActiveState inactive
is Result success

: A root elsewhere needs the lines of docs/deployment.md.
install -d -o ringway /srv/ringway
sed -i 's|/var/lib/ringway|/srv/ringway|' $config
fails restart
soon logged 'Read-only file system'
mkdir /etc/systemd/system/ringway.service.d
grep -m1 -A3 -Fx '[Unit]' /usr/share/doc/ringway/deployment.md >/etc/systemd/system/ringway.service.d/override.conf
systemctl daemon-reload
restart

: A removal stops the node, and a purge disables it.
last=$(unit MainPID)
dpkg --remove ringway
fails kill -0 "$last"
dpkg --purge ringway
[ ! -L /etc/systemd/system/multi-user.target.wants/ringway.service ]
[ -s /etc/ringway/secret ]
touch /root/passed
