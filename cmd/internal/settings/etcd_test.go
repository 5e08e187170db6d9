package settings

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// These tests check that `raftsman node` understands settings that were written for etcd. configure parses a string of
// flags and NAME=value environment variables, without starting a member.

// correction is an expected startup error, together with the change to the settings that fixes it.
type correction struct{ wantText, remove, add string }

var allowPlainText = correction{wantText: "allow plain text with --insecure", add: "--insecure"}

// kubeadm holds the flags that all kubeadm cases share.
const kubeadm = `--name=a --data-dir=d --snapshot-count=10000 --listen-metrics-urls=http://127.0.0.1:2381
	--listen-client-urls=https://127.0.0.1:2379,https://192.0.2.1:2379 --advertise-client-urls=https://192.0.2.1:2379
	--listen-peer-urls=https://192.0.2.1:2380 --initial-advertise-peer-urls=https://192.0.2.1:2380
	--client-cert-auth=true --trusted-ca-file=ca --cert-file=c --key-file=k
	--peer-client-cert-auth=true --peer-trusted-ca-file=ca --peer-cert-file=c --peer-key-file=k `

// usersOfEtcd lists the settings with which well-known projects start etcd. Names, paths and addresses are changed.
var usersOfEtcd = []struct {
	name        string
	settings    string
	corrections []correction
	want        string // see summarize
}{
	{
		name: "kubeadm",
		settings: kubeadm + `--initial-cluster=a=https://192.0.2.1:2380
			--feature-gates=InitialCorruptCheck=true --watch-progress-notify-interval=5s`,
		want: "a in d bootstraps 1, serves 192.0.2.1:2379, mTLS, progress 5s",
	},
	{
		name: "kubeadm join, with etcd 3.5",
		settings: kubeadm + `--initial-cluster=a=https://192.0.2.1:2380,b=https://192.0.2.2:2380
			--initial-cluster-state=existing
			--experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s`,
		want: "a in d bootstraps 0, serves 192.0.2.1:2379, mTLS, progress 5s",
	},
	{
		name: "Kubespray",
		settings: `ETCD_NAME=a ETCD_DATA_DIR=d ETCD_METRICS=basic ETCD_PROXY=off ETCD_SNAPSHOT_COUNT=100000
			ETCD_ELECTION_TIMEOUT=5000 ETCD_HEARTBEAT_INTERVAL=250 ETCD_AUTO_COMPACTION_RETENTION=8
			ETCD_LISTEN_CLIENT_URLS=https://192.0.2.1:2379,https://127.0.0.1:2379
			ETCD_ADVERTISE_CLIENT_URLS=https://192.0.2.1:2379
			ETCD_LISTEN_PEER_URLS=https://192.0.2.1:2380 ETCD_INITIAL_ADVERTISE_PEER_URLS=https://192.0.2.1:2380
			ETCD_INITIAL_CLUSTER=a=https://192.0.2.1:2380,b=https://192.0.2.2:2380,c=https://192.0.2.3:2380
			ETCD_INITIAL_CLUSTER_STATE=new ETCD_INITIAL_CLUSTER_TOKEN=t
			ETCD_CLIENT_CERT_AUTH=true ETCD_TRUSTED_CA_FILE=ca ETCD_CERT_FILE=c ETCD_KEY_FILE=k
			ETCD_PEER_CLIENT_CERT_AUTH=True ETCD_PEER_TRUSTED_CA_FILE=ca ETCD_PEER_CERT_FILE=c ETCD_PEER_KEY_FILE=k`,
		want: "a in d bootstraps 3, serves 192.0.2.1:2379, mTLS, compacts",
	},
	{
		name:     "Debian",
		settings: "ETCD_NAME=a ETCD_DATA_DIR=d",
		want:     "a in d bootstraps 1, serves 127.0.0.1:2379",
	},
	{
		name: "Kubernetes the Hard Way",
		settings: `--name a --data-dir=d
			--listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
			--listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380
			--initial-cluster a=http://127.0.0.1:2380 --initial-cluster-state new --initial-cluster-token t`,
		want: "a in d bootstraps 1, serves 127.0.0.1:2379",
	},
	{
		name:     "Vitess",
		settings: "--data-dir d --listen-client-urls http://localhost:79 --advertise-client-urls http://localhost:79",
		want:     "default in d bootstraps 1, serves localhost:79",
	},
	{
		name: "Bitnami",
		settings: `ETCD_ROOT_PASSWORD=p ALLOW_NONE_AUTHENTICATION=no ETCD_NAME= ETCD_DATA_DIR=d ETCD_LOG_LEVEL=info
			ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:2379
			ETCD_AUTO_TLS=false ETCD_PEER_AUTO_TLS=false ETCD_CLIENT_CERT_AUTH=false ETCD_INITIAL_CLUSTER=
			ETCD_ON_K8S=no ETCD_START_FROM_SNAPSHOT=no ETCD_DISASTER_RECOVERY=no`,
		corrections: []correction{
			{wantText: "`etcdctl auth enable`", remove: "ETCD_ROOT_PASSWORD=p"},
			{wantText: "remove ALLOW_NONE_AUTHENTICATION", remove: "ALLOW_NONE_AUTHENTICATION=no"},
			allowPlainText,
		},
		want: "default in d bootstraps 1, serves 0.0.0.0:2379",
	},
	{
		name: "APISIX",
		settings: `ETCD_ENABLE_V2=true ALLOW_NONE_AUTHENTICATION=yes
			ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 ETCD_ADVERTISE_CLIENT_URLS=http://a:2379`,
		corrections: []correction{{wantText: "ETCD_ENABLE_V2", remove: "ETCD_ENABLE_V2=true"}, allowPlainText},
		want:        "default in default.raftsman bootstraps 1, serves 0.0.0.0:2379",
	},
	{
		name: "Patroni",
		settings: `--name a --initial-advertise-peer-urls http://a:2380 ETCD_UNSUPPORTED_ARCH=arm64
			ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380
			ETCD_INITIAL_CLUSTER=a=http://a:2380,b=http://b:2380,c=http://c:2380
			ETCD_INITIAL_CLUSTER_STATE=new ETCD_INITIAL_CLUSTER_TOKEN=t`,
		corrections: []correction{
			{wantText: "add --advertise-client-urls", add: "--advertise-client-urls=http://a:2379"},
			allowPlainText,
		},
		want: "a in a.raftsman bootstraps 3, serves 0.0.0.0:2379",
	},
	{
		name: "Milvus",
		settings: `--data-dir d -listen-client-urls http://0.0.0.0:2379 -advertise-client-urls=http://127.0.0.1:2379
			ETCD_AUTO_COMPACTION_MODE=revision ETCD_AUTO_COMPACTION_RETENTION=1000
			ETCD_QUOTA_BACKEND_BYTES=4294967296 ETCD_SNAPSHOT_COUNT=50000`,
		corrections: []correction{allowPlainText},
		want:        "default in d bootstraps 1, serves 0.0.0.0:2379, compacts",
	},
	{
		name: "envtest",
		settings: `--data-dir=d --listen-peer-urls=http://localhost:0 --unsafe-no-fsync=true
			--listen-client-urls=http://127.0.0.1:79 --advertise-client-urls=http://127.0.0.1:79`,
		want: "default in d bootstraps 1, serves 127.0.0.1:79",
	},
	{
		name: "kubeadm, hardened and tuned",
		settings: kubeadm + `--initial-cluster=a=https://192.0.2.1:2380 --client-cert-auth=false
			--cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
			--warning-apply-duration=200ms --grpc-keepalive-min-time=1s`,
		want: "a in d bootstraps 1, serves 192.0.2.1:2379, mTLS",
	},
	{
		name: "generous limits",
		settings: `--name=a --data-dir=d --max-request-bytes=33554432 --max-txn-ops=9223372036854775807
			--quota-backend-bytes=9223372036854775807 --snapshot-catchup-entries=18446744073709551615
			--auth-token-ttl=4294967295 --auto-compaction-mode=revision
			--auto-compaction-retention=9223372036854775807`,
		want: "a in d bootstraps 1, serves 127.0.0.1:2379, compacts",
	},
}

// summarize describes a configuration in one line: the member's name and data directory, the size of the cluster that
// it would bootstrap, its client address, and the optional features that are enabled.
func summarize(cfg node.Config) string {
	progress := cfg.WatchProgressInterval
	cfg.Default()

	text := fmt.Sprintf("%s in %s bootstraps %d, serves %s",
		cfg.Name, cfg.DataDir, len(cfg.BootstrapMembers()), cfg.ListenClient)
	if cfg.ClientTLS.CA != "" && cfg.PeerTLS.CA != "" {
		text += ", mTLS"
	}
	if cfg.AutoCompaction != (node.Config{}).AutoCompaction {
		text += ", compacts"
	}
	if progress > 0 {
		text += ", progress " + progress.String()
	}
	return text
}

// Each project's etcd settings must either produce the intended member, or fail with errors that explain what to
// change. After those corrections, the cluster must start and serve a put.
func TestUsersOfEtcd(t *testing.T) {
	for _, user := range usersOfEtcd {
		t.Run(user.name, func(t *testing.T) {
			settings := user.settings
			for _, c := range user.corrections {
				if err := configure(settings).err; !strings.Contains(fmt.Sprint(err), c.wantText) {
					t.Errorf("error = %v, want one that contains %q", err, c.wantText)
				}
				// If remove is empty, this inserts add at the front, before the leading space.
				settings = strings.Replace(" "+settings, c.remove, c.add, 1)
			}

			got := configure(settings)
			if got.err != nil {
				t.Fatalf("error after all corrections = %v, want nil", got.err)
			}
			if summary := summarize(got.cfg); summary != user.want {
				t.Fatalf("configuration = %q, want %q", summary, user.want)
			}

			startAndPut(t, settings)
		})
	}
}

// If etcd's default data directory exists, a member must not start empty in Raftsman's default directory, unless the
// user specifies that directory.
func TestEtcdDataDirIsNotOverlooked(t *testing.T) {
	dirWithData := nodetest.StartCluster(t, nil, "a").Config("a").DataDir
	t.Chdir(t.TempDir())
	nodetest.NoError(t, os.MkdirAll("a.etcd/member", 0o700))

	for _, settings := range []string{"--name=a", "ETCD_NAME=a"} {
		if err := configure(settings).err; !strings.Contains(fmt.Sprint(err), "pass --data-dir a.etcd") {
			t.Errorf("%s: got %v, want an error that names etcd's directory", settings, err)
		}
	}

	// Another member is not affected, and an explicit --data-dir is accepted.
	nodetest.NoError(t, configure("--name=b").err)
	nodetest.NoError(t, configure("--name=a --data-dir=a.raftsman").err)

	// Once Raftsman's own directory has data, etcd's directory no longer matters.
	nodetest.NoError(t, os.Symlink(dirWithData, "a.raftsman"))
	nodetest.NoError(t, configure("--name=a").err)

	// The same holds if that directory is flat.
	identity, err := os.ReadFile("a.raftsman/member/identity")
	nodetest.NoError(t, err)
	nodetest.NoError(t, os.Remove("a.raftsman"))
	nodetest.NoError(t, os.Mkdir("a.raftsman", 0o700))
	nodetest.WriteFile(t, "a.raftsman/identity", identity)
	nodetest.NoError(t, configure("--name=a").err)
}

// By default, a member must open only the ports that etcd opens. Any other port might be needed by a second member on
// the same machine.
func TestOnlyEtcdPortsOpenByDefault(t *testing.T) {
	for _, settings := range []string{"", "--listen-metrics-urls="} {
		got := configure(settings)
		got.cfg.Default()
		if got.err != nil {
			t.Errorf("settings %q: error = %v, want nil", settings, got.err)
		}
		if extra := got.cfg.ListenMetrics + got.cfg.ListenAdmin; extra != "" {
			t.Errorf("settings %q: metrics and admin addresses = %q, want none", settings, extra)
		}
	}
}

// A joining member must accept the list that `etcdctl member add` prints, in which other members that have not started
// yet have no name.
func TestListPrintedByMemberAdd(t *testing.T) {
	const list = "--name=c --initial-cluster=a=http://[::1]:1,=http://[::1]:2,c=http://[::1]:3"

	got := configure(list + " --initial-cluster-state=existing")
	if got.err != nil {
		t.Errorf("joining member: error = %v, want nil", got.err)
	}
	if len(got.cfg.InitialCluster) != 2 {
		t.Errorf("InitialCluster = %v, want the 2 named members", got.cfg.InitialCluster)
	}
	if !got.cfg.JoinOnly {
		t.Error("JoinOnly = false, want true")
	}

	if configure(list).err == nil {
		t.Error("a new cluster accepted a member without a name, want an error")
	}
}

// A member that has data must keep --initial-cluster even with --initial-cluster-state=existing. It needs the list to
// find its peers and to detect a second cluster.
func TestExistingMemberKeepsItsList(t *testing.T) {
	dir := nodetest.StartCluster(t, nil, "a").Config("a").DataDir

	got := configure("--name=a --initial-cluster=a=http://[::1]:1 --initial-cluster-state=existing --data-dir=" + dir)
	if got.err != nil {
		t.Errorf("error = %v, want nil", got.err)
	}
	if members := got.cfg.BootstrapMembers(); len(members) != 1 {
		t.Errorf("BootstrapMembers = %v, want 1 member", members)
	}
}
