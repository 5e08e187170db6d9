#!/usr/bin/env bash
# Becomes systemd, as the command of a sandbox. It starts journald, and none of this machine's other units.
set -euo pipefail
[ $$ = 1 ] || { echo "run this script only as the command of sandbox.sh" >&2; exit 2; }

[ -x /lib/systemd/systemd ] || apt-get install -qq systemd
mount -t tmpfs tmpfs /etc/systemd/system
printf '[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\n' > /etc/systemd/journald.conf

mkdir /run/units
cp /lib/systemd/system/systemd-journald{.service,.socket,-dev-log.socket} /run/units
for target in sysinit basic network-online timers multi-user; do
  printf '[Unit]\nWants=systemd-journald.service\n' > "/run/units/$target.target"
done

# The kernel is shared with this machine, so systemd must not load modules, set the clock or reboot.
export SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/units SYSTEMD_GENERATOR_PATH=/run/no-generators
exec setpriv --bounding-set -sys_module,-sys_time,-sys_boot,-syslog,-audit_control \
  /lib/systemd/systemd --unit=multi-user.target
