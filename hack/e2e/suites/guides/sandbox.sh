#!/usr/bin/env bash
# Runs a command as process 1 of a throwaway copy of this machine: sandbox.sh DIRECTORY DOWNLOADS COMMAND...
#
# The sandbox has its own namespaces and control groups, and no network but its loopback. All its writes go to
# DIRECTORY, which must be empty. It ends with its process 1, whose ID is in DIRECTORY/pid once enter.sh works.
#
#   /src        the files of the repository that git does not ignore
#   /go         this machine's Go, with its caches
#   /downloads  DOWNLOADS, from download.sh; apt-get installs its packages
#   /scratch    a directory that is not on an overlay, for Docker's own overlays
set -euo pipefail
script=$(realpath "$0")
repository=${script%/hack/e2e/suites/guides/*}
dir=$1
downloads=$2

has_cgroup_v2() { [ -e /sys/fs/cgroup/cgroup.controllers ]; }

# enable_controllers GROUP passes all controllers of a group of version 2 on to its children. The kernel allows that
# only if the group has no processes, or is the machine's root group.
enable_controllers() {
  local controller
  for controller in $(< "$1/cgroup.controllers"); do
    echo "+$controller" > "$1/cgroup.subtree_control"
  done
}

# create_groups creates a control group in each hierarchy, and lists them in the array groups. In version 1 they are
# below the caller's groups. In version 2 the group is at the top, because the caller's group has processes.
create_groups() {
  local name path parent
  groups=()

  if has_cgroup_v2; then
    enable_controllers /sys/fs/cgroup
    mkdir "/sys/fs/cgroup/sandbox$$"
    groups=("/sys/fs/cgroup/sandbox$$")
    return
  fi

  while IFS=: read -r _ name path; do
    name=${name#name=}
    parent=/sys/fs/cgroup/${name:-unified}$path
    [ -e "$parent/cgroup.procs" ] || continue # this hierarchy is not mounted

    mkdir "$parent/sandbox$$"
    groups+=("$parent/sandbox$$")
    if [ "$name" = cpuset ]; then
      cp "$parent"/cpuset.{cpus,mems} "$parent/sandbox$$"
      echo 1 > "$parent/sandbox$$/cgroup.clone_children"
    fi
  done < /proc/self/cgroup
}

# supervise runs this script again in new namespaces. The time limit ends a sandbox whose test has crashed.
supervise() {
  create_groups
  trap 'find "${groups[@]}" -depth -type d -delete' EXIT
  printf '%s\n' "${groups[@]}" > "$dir/groups"

  timeout --foreground --signal KILL 40m unshare --mount --net --pid --uts --ipc --kill-child "$script" "$@"
}

# join_groups moves process 1 into the sandbox's control groups, and runs this script again with these groups as its
# root. The supervising processes stay outside, where they do not keep the root from enabling its controllers.
join_groups() {
  local group
  while read -r group; do
    echo 0 > "$group/cgroup.procs"
  done < "$dir/groups"

  SANDBOX_HAS_GROUPS=yes exec unshare --cgroup "$script" "$@"
}

# overlay SOURCE TARGET shows a directory of this machine in the sandbox, which can change it only for itself.
overlay() {
  local layer
  layer=$(mktemp -d "$dir/layer.XXXX")
  mkdir -p "$layer"/{upper,work} "$dir/root$2"
  mount -t overlay -o "lowerdir=$1,upperdir=$layer/upper,workdir=$layer/work,metacopy=on" overlay "$dir/root$2"
}

mount_files() {
  overlay / /
  overlay "$(go -C "$repository" env GOROOT)" /go/root
  overlay "$(go env GOMODCACHE)" /go/modules
  overlay "$(go env GOCACHE)" /go/cache
  overlay "$downloads" /downloads
  cd "$dir/root"

  mkdir -p src scratch ../scratch
  mount --bind ../scratch scratch
  git -C "$repository" -c safe.directory="$repository" ls-files --cached --others --exclude-standard -z |
    tar -C "$repository" --create --null --ignore-failed-read --files-from - | tar -C src --extract
}

# mount_kernel leaves the kernel's settings read-only, except for the sandbox's own network.
mount_kernel() {
  mount -t proc proc proc
  mount --bind proc/sys proc/sys
  mount --bind proc/sys/net proc/sys/net
  mount -o remount,bind,ro proc/sys
  mount -t sysfs -o ro sysfs sys

  mount -t tmpfs -o mode=755 tmpfs run
  mount -t tmpfs -o mode=755 tmpfs dev
  cp -a /dev/{null,zero,full,random,urandom,tty,fd,stdin,stdout,stderr} dev
  mkdir -m 1777 dev/{pts,shm}
  mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
  ln -s pts/ptmx dev/ptmx
}

mount_groups() {
  if has_cgroup_v2; then
    mount -t cgroup2 cgroup2 sys/fs/cgroup
    mkdir sys/fs/cgroup/init.scope # where systemd expects process 1
    echo 0 > sys/fs/cgroup/init.scope/cgroup.procs
    enable_controllers sys/fs/cgroup
    return
  fi

  local name
  mount -t tmpfs -o mode=755 tmpfs sys/fs/cgroup
  for name in $(cut -d : -f 2 /proc/self/cgroup); do
    mount --mkdir -t cgroup -o "${name/name=/none,name=}" cgroup "sys/fs/cgroup/${name#name=}"
  done
}

configure() {
  cat > etc/profile << 'END'
export PATH=/go/root/bin:/usr/sbin:/usr/bin:/usr/local/bin HOME=~ DEBIAN_FRONTEND=noninteractive
export GOMODCACHE=/go/modules GOCACHE=/go/cache GOPROXY=off
cd /src
END
  rm -f root/.{bash_profile,bash_login,profile} etc/resolv.conf
  echo 'nameserver 127.0.0.1' > etc/resolv.conf
  echo '127.0.0.1 localhost' > etc/hosts

  cat > etc/apt/apt.conf.d/zz-sandbox << 'END'
Dir::Cache::archives "/downloads/debian";
Dir::State::lists "/downloads/lists";
APT::Install-Recommends "false";
DPkg::Options { "--force-unsafe-io"; };
END
  printf '#!/bin/sh\nexit 101\n' > usr/sbin/policy-rc.d # packages start no services
  chmod +x usr/sbin/policy-rc.d
}

# boot runs as process 1.
boot() {
  local pid
  read -r pid _ < /proc/self/stat # this /proc is still the machine's
  exec 3> "$dir/pid"

  mount_files
  mount_kernel
  mount_groups
  configure

  mkdir machine
  pivot_root . machine
  umount --lazy /machine
  . /etc/profile

  command -v ip > /dev/null || apt-get install -qq iproute2
  ip link set lo up

  echo "$pid" >&3
  exec env --ignore-environment container=sandbox bash --login -c 'exec "$@"' - "${@:3}" 3>&-
}

if [ $$ != 1 ]; then
  supervise "$@"
elif [ -z "${SANDBOX_HAS_GROUPS:-}" ]; then
  join_groups "$@"
else
  boot "$@"
fi
