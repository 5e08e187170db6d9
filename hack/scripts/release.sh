#!/usr/bin/env bash
# Writes the files of a release for amd64 and arm64: hack/scripts/release.sh VERSION IMAGE URL DIRECTORY.
# IMAGE is where the image will be published. URL is the repository that will have the tag vVERSION and its release.
# SIGNING_KEY is the file of an SSH key that signs the checksums. PLATFORMS limits the builds for macOS and of the plugin.
#
# The project does not own the domain in its module path and API group. So the tree names no registry and no site, and
# this script fills them in: IMAGE with its digest in the charts and the manifest, and URL in the charts' home, the
# alerts' links to their runbooks, and krew's downloads. The paths below URL are those of GitHub.
#
# It uploads nothing. It writes:
#
#   raftsman-VERSION-linux-ARCH                     the binaries
#   raftsman-VERSION-darwin-ARCH-development        the store for macOS: for development, and only compiled
#   *.cdx.json                                      a CycloneDX SBOM for each program in the images
#   raftsman-VERSION.oci.tar                        one OCI image index with the images for both architectures
#   raftsman-etcd-VERSION.oci.tar                   the same for the variant that kubeadm runs in place of etcd
#   raftcluster-VERSION.tgz                         the Helm chart of a cluster
#   raftsman-VERSION.tgz, install.yaml              the operator's Helm chart, and its manifest for kubectl
#   kubectl-raft-VERSION-OS-ARCH.tar.gz, raft.yaml  the kubectl plugin, and its manifest for krew
#   SHA256SUMS, SHA256SUMS.sig                      checksums and their signature; SECURITY.md shows how to verify them
#
# To upload the image indexes with their digests unchanged, where REPOSITORY is IMAGE without its tag:
#
#   skopeo copy --all --preserve-digests oci-archive:raftsman-VERSION.oci.tar docker://IMAGE
#   skopeo copy --all --preserve-digests oci-archive:raftsman-etcd-VERSION.oci.tar docker://REPOSITORY/etcd:VERSION
set -euo pipefail
cd "$(dirname "$0")/../.."
fail() { echo "hack/scripts/release.sh: $*" >&2; exit 2; }
[ $# -eq 4 ] || fail "usage: hack/scripts/release.sh VERSION REGISTRY/REPOSITORY:TAG URL DIRECTORY"
version=$1 image=$2 url=${3%/} final=$(realpath -m "$4") key=${SIGNING_KEY:-}

# An image without a registry would be pulled from Docker Hub, where the name may belong to somebody else.
[[ $image =~ ^[a-z0-9-]+[.:][a-z0-9.:-]+/[a-z0-9._/-]+:[A-Za-z0-9._-]+$ ]] ||
  fail "IMG is '$image': set IMG=REGISTRY/REPOSITORY:TAG to the name under which you will publish the image"
[[ $url =~ ^https://[A-Za-z0-9._~:/-]+$ ]] ||
  fail "REPOSITORY_URL is '$url': set REPOSITORY_URL=https://HOST/PATH to the repository that will have the release"

for place in "cmd/internal/release/release.go:const Version = \"$version\"" \
  "charts/raftsman/Chart.yaml:version: $version"; do
  grep -qxF "${place#*:}" "${place%%:*}" || fail "${place%%:*} does not have the version $version: change it there"
done
[ -z "$(git status --porcelain)" ] || fail "the working tree has changes: commit or remove them"
[ -z "$key" ] || [ -r "$key" ] || fail "cannot read SIGNING_KEY $key: give the file of an SSH key"
[ ! -e "$final" ] || fail "$final exists: remove it"

# The directory gets its name only when it is complete.
mkdir -p "$(dirname "$final")"
out=$(mktemp -d "$final.XXXXXX")
trap 'rm -rf "$out"' EXIT
export CGO_ENABLED=0
prefix=$out/raftsman-$version
operator_prefix=$out/raftsman-operator-$version

# The tool is not in hack/tools, because only a release needs it.
sbom() { go run github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0 bin -json -std "$@"; }

for arch in amd64 arm64; do
  store=$prefix-linux-$arch
  operator=$operator_prefix-linux-$arch
  etcdctl=$out/etcdctl-linux-$arch
  hack/scripts/binary.sh raftsman "linux/$arch" "$store"
  hack/scripts/binary.sh raftsman-operator "linux/$arch" "$operator"
  GOOS=linux GOARCH=$arch go build -C hack/devcluster/programs -trimpath -ldflags "-s -w" -o "$etcdctl" \
    go.etcd.io/etcd/etcdctl/v3

  # An image contains only these three programs, so their SBOMs describe it.
  sbom -version "v$version" -output "$store.cdx.json" "$store"
  sbom -version "v$version" -output "$operator.cdx.json" "$operator"
  sbom -output "$etcdctl.cdx.json" "$etcdctl"
done

go run -C hack/devcluster . image --dockerfile "$PWD/Dockerfile" --arch amd64,arm64 --tag "$image" \
  --binary "/out/raftsman=$prefix-linux-{arch}" --binary "/out/raftsman-operator=$operator_prefix-linux-{arch}" \
  --binary "/out/etcdctl=$out/etcdctl-linux-{arch}" --out "$prefix.oci.tar"

# kubeadm appends /etcd to its imageRepository, and `kubeadm upgrade` requires a semantic version as the tag.
go run -C hack/devcluster . image --dockerfile "$PWD/Dockerfile" --target etcd --arch amd64,arm64 \
  --tag "${image%:*}/etcd:$version" --binary "/out/raftsman=$prefix-linux-{arch}" \
  --binary "/out/etcdctl=$out/etcdctl-linux-{arch}" --out "$out/raftsman-etcd-$version.oci.tar"

# The operator runs only from the image, and etcd publishes etcdctl.
rm "$operator_prefix"-linux-{amd64,arm64} "$out"/etcdctl-linux-{amd64,arm64}

for platform in ${PLATFORMS:-darwin/amd64 darwin/arm64}; do
  if [[ $platform == darwin/* ]]; then
    hack/scripts/binary.sh raftsman "$platform" "$prefix-darwin-${platform#*/}-development"
  fi
done
hack/scripts/plugin.sh "$version" "$url" "$out"

# A tag can be moved. With the digest, the signature of the checksums also covers the image that a cluster pulls.
digest=$(tar -xOf "$prefix.oci.tar" index.json | grep -o 'sha256:[0-9a-f]\{64\}')
hack/scripts/chart.sh "$out" "$image@$digest" "$url"
hack/scripts/manifest.sh "$image@$digest" "$out/install.yaml"

sums=$(cd "$out" && sha256sum -- *)
echo "$sums" > "$out/SHA256SUMS"
if [ -n "$key" ]; then
  ssh-keygen -Y sign -n file -f "$key" "$out/SHA256SUMS"
else
  echo "the release is not signed: set SIGNING_KEY to sign it" >&2
fi
chmod -R go+rX "$out"
mv "$out" "$final"
echo "wrote $final"
