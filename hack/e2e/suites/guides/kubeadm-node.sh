#!/usr/bin/env bash
# Prepares a sandbox with systemd for kubeadm, from the files of kubeadm-files.sh: kubeadm-node.sh DIRECTORY.
set -euo pipefail
grep -qz '^container=sandbox$' /proc/1/environ || { echo "run this script only in sandbox.sh" >&2; exit 2; }
files=$1

apt-get install -qq containerd iptables procps
ln -sf "$files"/bin/* /usr/bin

# Overlays cannot be nested. These mounts also hide the files of a Kubernetes that this machine may have itself.
for dir in /etc/kubernetes /var/lib/{containerd,kubelet}; do
  mkdir -p "/scratch$dir"
  mount --mkdir --bind "/scratch$dir" "$dir"
done
rm -rf /var/lib/etcd
mount --make-rshared /

# The kubelet requires these settings of the kernel, which is shared with this machine. So it only gets to see them.
for setting in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1} \
  kernel/keys/root_max{keys=1000000,bytes=25000000}; do
  file=$(mktemp -p /run)
  echo "${setting#*=}" > "$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done
ln -s null /dev/kmsg
rm -f /usr/sbin/modprobe # kubeadm would load a module to read the kernel's configuration

# kubeadm advertises the address of the interface that has the default route.
ip route add default via 192.0.2.1
echo 1 > /proc/sys/net/ipv4/ip_forward

cat > /etc/containerd/config.toml << END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = $(tar -xOf "$files/images/pause.tar" manifest.json | grep -o '"[^"]*/pause:[^"]*"')
  restrict_oom_score_adj = true # a machine may lack the right to lower a score
  disable_apparmor = true       # a profile would be loaded into the machine's kernel and stay there
END

cat > /etc/systemd/system/kubelet.service << 'END'
[Service]
EnvironmentFile=/var/lib/kubelet/kubeadm-flags.env
ExecStart=kubelet --config /var/lib/kubelet/config.yaml --kubeconfig /etc/kubernetes/kubelet.conf \
  --bootstrap-kubeconfig /etc/kubernetes/bootstrap-kubelet.conf $KUBELET_KUBEADM_ARGS
Restart=always
RestartSec=1
END

cat > /etc/systemd/system/containerd.service << 'END'
[Service]
Type=notify
ExecStart=containerd
Delegate=yes
END

systemctl daemon-reload
systemctl start containerd
for image in "$files"/images/*.tar; do
  ctr --namespace k8s.io images import "$image"
done
