#!/bin/sh
# Installs Patroni and PostgreSQL 15 from Debian's packages, as root, without creating a database or starting a service.
set -eu
export DEBIAN_FRONTEND=noninteractive
install="apt-get install -y -qq --no-install-recommends"
links() { find /etc/systemd/system /etc/rc?.d -type l 2>/dev/null | sort; }

policy=/usr/sbin/policy-rc.d # Debian's packages run this script before they start a service
if [ ! -e $policy ]; then
	printf '#!/bin/sh\nexit 101\n' >$policy
	chmod 755 $policy
	trap 'rm -f $policy' EXIT
fi
before=$(links)
apt-get update -qq
if [ ! -x /usr/lib/postgresql/15/bin/initdb ]; then
	$install postgresql-common
	conf=/etc/postgresql-common/createcluster.conf
	cp -p $conf $conf.kept
	echo 'create_main_cluster = false' >>$conf
	$install postgresql-15 || failed=yes
	mv $conf.kept $conf
	[ -z "${failed:-}" ]
fi
$install patroni python3-idna
links | while read -r link; do
	echo "$before" | grep -qxF "$link" || rm "$link"
done
