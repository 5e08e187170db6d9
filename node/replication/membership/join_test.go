package membership_test

import (
	"strings"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
)

// TestAddBeforeStart: with etcd a member is added before it starts. Here that fails with an error that says what to do
// instead.
func TestAddBeforeStart(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	members := pb.NewClusterClient(cluster.Dial("a"))
	other := cluster.NewConfig("b")
	other.InitialCluster = config.Alone(other.Name)
	cluster.Start(other)

	for address, want := range map[string]string{
		"127.0.0.1:1":                  "start the new member first",
		cluster.Config("b").ListenPeer: "belongs to another cluster",
	} {
		_, err := members.MemberAdd(nodetest.Context(t), &pb.MemberAddRequest{
			PeerURLs:  []string{"http://" + address},
			IsLearner: true,
		})
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), want) {
			t.Errorf("add %s: %v; want %q", address, err, want)
		}
	}
}

// TestWaitingIsExplained: a member without a cluster logs how to create or join one.
func TestWaitingIsExplained(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewCluster(t)
	for name, want := range map[string]string{"a": "--initial-cluster", "b": "operator"} {
		lines := make(chan string, 100)
		cfg := cluster.NewConfig(name)
		cfg.Managed = name == "b"

		cfg.Log = funcr.New(func(_, line string) {
			select {
			case lines <- line:
			default:
			}
		}, funcr.Options{})

		cluster.Start(cfg)
		late := time.After(nodetest.Timeout)
		for found := false; !found; {
			select {
			case line := <-lines:
				found = strings.Contains(line, "no cluster yet") && strings.Contains(line, want)
			case <-late:
				t.Fatalf("%s does not log that it has no cluster", name)
			}
		}
	}
}
