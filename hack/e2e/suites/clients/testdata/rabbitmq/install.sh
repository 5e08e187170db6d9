#!/bin/sh
# Installs RabbitMQ from Debian's packages, as root, without starting or enabling a service.
set -eu
export DEBIAN_FRONTEND=noninteractive
links() { find /etc/systemd/system /etc/rc?.d -type l 2>/dev/null | sort; }

policy=/usr/sbin/policy-rc.d # Debian's packages run this script before they start a service
if [ ! -e $policy ]; then
	printf '#!/bin/sh\nexit 101\n' >$policy
	chmod 755 $policy
	trap 'rm -f $policy' EXIT
fi
before=$(links)
apt-get update -qq
apt-get install -y -qq --no-install-recommends rabbitmq-server
links | while read -r link; do
	echo "$before" | grep -qxF "$link" || rm "$link"
done
