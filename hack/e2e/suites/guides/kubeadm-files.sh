#!/usr/bin/env bash
# Writes the programs and images of a control plane node into a directory: kubeadm-files.sh DIRECTORY IMAGE.
# IMAGE is the name for Raftsman's variant of etcd's image. The script installs nothing on this machine.
set -euo pipefail
cd "$(dirname "$0")/../../../.."
dir=$1

# The newest version that is prebuilt, and whose kubelet works with Debian's containerd.
export KUBERNETES=1.34

mkdir -p "$dir"/{bin,images}
make image-etcd IMG="$2" DIST="$dir/images"
install bin/raftsman "$dir/bin"
bin/devcluster tool kubeadm kubelet kubectl etcdutl | xargs -d '\n' install -t "$dir/bin"

kubeadm=$dir/bin/kubeadm
images=$("$kubeadm" config images list --kubernetes-version "$("$kubeadm" version -o short | grep -o '^v[0-9.]*')")

# conda-forge's programs need no library, but they do need the dynamic loader.
loader=$(ldd /bin/sh | grep -o '/[^ ]*/ld-linux[^ ]*')

for name in kube-apiserver kube-controller-manager kube-scheduler pause; do
  program=$(bin/devcluster tool $name)
  bin/devcluster image --dockerfile /dev/stdin --binary "/$name=$program" --binary "/loader=$loader" \
    --tag "$(grep "/$name:" <<< "$images")" --out "$dir/images/$name.tar" << END
FROM scratch
COPY --from=build /$name /usr/local/bin/
COPY --from=build /loader $loader
ENV PATH=/usr/local/bin
ENTRYPOINT ["$name"]
END
done

# The real etcd, in the minor version that this kubeadm installs.
bin/devcluster image --dockerfile /dev/stdin --binary "/etcd=$(bin/devcluster tool etcd-3.6)" \
  --binary "/etcdctl=$(bin/devcluster tool etcdctl)" \
  --tag "$(grep '/etcd:3\.6\.' <<< "$images")" --out "$dir/images/real-etcd.tar" << END
FROM scratch
COPY --from=build /etcd /usr/local/bin/
COPY --from=build /etcdctl /usr/local/bin/
ENV PATH=/usr/local/bin
END
