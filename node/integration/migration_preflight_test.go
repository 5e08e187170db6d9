//go:build integration

package integration

import (
	"context"
	"net"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/limit"
)

// A migration copies a running etcd cluster, the source, into a new member. At its end, it "freezes" the source by
// raising etcd's CORRUPT alarm. These tests check that an unsuitable source is rejected. checkAlarms checks that the
// source has that alarm for exactly the given member IDs.

// checkMigrationRejected checks that a migration fails before it copies anything, with an error that contains text.
func checkMigrationRejected(t *testing.T, source etcdclient.Config, text string) {
	t.Helper()
	steps := &migrationScript{}
	to := newMigrationTarget(t)

	_, err := steps.run(nodetest.Context(t), source, to)
	checkErrorContains(t, "migration", err, text)
	if steps.status.Phase != admin.MigrationChecking {
		t.Errorf("Phase = %s, want %s", steps.status.Phase, admin.MigrationChecking)
	}
	to.checkNoMemberStarts()
}

func endpointsOf(urls ...string) etcdclient.Config { return etcdclient.Config{Endpoints: urls} }

func TestMigrationRefusesASourceThatIsDown(t *testing.T) {
	t.Parallel()
	checkMigrationRejected(t, endpointsOf("http://"+nodetest.FreeAddress(t)), "no member reports its status")
}

func TestMigrationRefusesAWrongPassword(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	source.enableAuth()

	config := source.config
	config.Password = "wrong"
	checkMigrationRejected(t, config, "authentication failed")
}

func TestMigrationRefusesEndpointsOfTwoClusters(t *testing.T) {
	t.Parallel()
	one := startEtcd(t, "one")
	other := startEtcd(t, "other")
	checkMigrationRejected(t, endpointsOf(one.endpoint(), other.endpoint()), "belong to different clusters")
}

// The members agree on their cluster ID and their revision, but not on a value.
func TestMigrationRefusesMembersWithDifferentData(t *testing.T) {
	t.Parallel()
	one := startEtcd(t, "source")
	other := startEtcd(t, "source")
	one.put("k", "1")
	other.put("k", "2")
	checkMigrationRejected(t, endpointsOf(one.endpoint(), other.endpoint()), "different data at revision 2")
}

// The migration reads the snapshot, and stops before it loads any key.
func TestMigrationRefusesDataBeyondTheLimits(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "a")
	source.put(strings.Repeat("k", limit.KeyBytes+1), "v")
	to := newMigrationTarget(t)

	_, err := (&migrationScript{}).run(nodetest.Context(t), source.config, to)
	checkErrorContains(t, "migration", err, "versions of keys that are too long: 1; ")
	to.checkNoMemberStarts()
	source.checkAlarms()
}

// If the source already has the CORRUPT alarm, another cluster may have taken over from it, so the alarm must stay.
func TestMigrationRefusesAFrozenSource(t *testing.T) {
	t.Parallel()
	const otherMember = 0xabc
	source := startEtcd(t, "source")
	source.freeze(otherMember)

	checkMigrationRejected(t, source.config, "the alarm CORRUPT for member abc")
	source.checkAlarms(otherMember)
}

// versionServer implements only Status. It simulates the versions of etcd that are not available to the tests.
type versionServer struct {
	pb.UnimplementedMaintenanceServer
	version string
}

func (s *versionServer) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{Version: s.version}, nil
}

func TestMigrationRefusesUnsupportedVersions(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"3.4.37", "4.5.0", "unknown"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		nodetest.NoError(t, err)
		server := grpc.NewServer()
		pb.RegisterMaintenanceServer(server, &versionServer{version: version})
		go func() { _ = server.Serve(listener) }() // ends with Stop
		t.Cleanup(server.Stop)

		checkMigrationRejected(t, endpointsOf("http://"+listener.Addr().String()), "runs etcd "+version)
	}
}
