package integration

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/nodetest/memnet"
)

// These tests check how a member treats its clients while it is starting or unhealthy. An unhealthy member redirects
// its clients if other members can serve them: it sends GOAWAY on gRPC connections and closes HTTP connections, so that
// the clients reconnect elsewhere.
//
// A test makes a member unhealthy by cutting its links to the other members, or by calling Runner.RejectRequests, which
// fails all its writes and linearizable reads. Clients can still reach the member. A renewal is one request on a lease
// keep-alive stream.

// dialRoundRobin returns a plain gRPC connection that balances over all members and never retries a call.
func dialRoundRobin(t *testing.T, cluster *nodetest.Cluster) *grpc.ClientConn {
	t.Helper()
	var state resolver.State
	for _, m := range cluster.Members() {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: m.ClientAddress()})
	}
	members := manual.NewBuilderWithScheme("members")
	members.InitialState(state)

	conn, err := grpc.NewClient("members:///", cluster.Dialer(), grpc.WithResolvers(members),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"round_robin":{}}]}`))
	nodetest.NoError(t, err)

	t.Cleanup(func() { conn.Close() })
	return conn
}

// setLinksOf changes the links between a member and all other members.
func setLinksOf(cluster *nodetest.Cluster, member string, link memnet.Link) {
	for other := range cluster.Members() {
		cluster.Network.SetLink(member, other, link)
		cluster.Network.SetLink(other, member, link)
	}
}

// clientRedirectDelay is the longest time from the start of a fault until the member has redirected its clients.
const clientRedirectDelay = 10 * time.Second

// If a client gives up while a member is starting, the member neither keeps the connection nor executes the request
// later. A client that keeps waiting is served, as the user in its certificate.
func TestStartingMemberDropsClientThatGivesUp(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a", "b")
	cluster.ClientTLS = cluster.RequireCertificates()("root")

	// Without b, the restarted member has no quorum, and stays in its starting state.
	cluster.Crash("a")
	cluster.Crash("b")
	cluster.Restart("a")

	patient := cluster.Dial("a")
	patient.Connect()

	// The second client opens a watch, and then closes its side of the connection.
	config := cluster.ClientTLS.Clone()
	config.NextProtos = []string{"h2"}
	impatient, err := tls.Dial("tcp", cluster.Member("a").ClientAddress(), config)
	nodetest.NoError(t, err)
	defer impatient.Close()

	beginRawWatch(t, impatient)
	nodetest.NoError(t, impatient.CloseWrite())
	nodetest.NoError(t, impatient.SetReadDeadline(time.Now().Add(10*time.Second)))
	if answer, err := io.ReadAll(impatient); err != nil || len(answer) > 0 {
		t.Errorf("the client that gave up read %d bytes with error %v, want only EOF", len(answer), err)
	}

	cluster.Restart("b")
	nodetest.Expect(t, nil)(pb.NewKVClient(patient).Range(nodetest.Context(t), &pb.RangeRequest{Key: []byte("k")}))
}

// While other members are serving, an unhealthy member receives no gRPC calls and closes HTTP connections.
func TestPlainClientsLeaveUnhealthyMember(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
		plain := pb.NewKVClient(dialRoundRobin(t, cluster))
		nodetest.Put(t, plain, "k", "v")

		unhealthy := cluster.Member(cluster.Follower())
		unhealthy.Runner.RejectRequests()
		<-time.After(clientRedirectDelay)

		for range 100 {
			nodetest.Expect(t, nil)(plain.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}))
			<-time.After(200 * time.Millisecond)
		}

		checkGatewayRejectsAndCloses(t, cluster, unhealthy, "kv/put", `{"key":"aw=="}`)
	})
}

// checkGatewayRejectsAndCloses checks that the JSON gateway of m rejects a request that requires a leader within 4 s,
// and closes the connection.
func checkGatewayRejectsAndCloses(t *testing.T, cluster *nodetest.Cluster, m *nodetest.Member, path, body string) {
	t.Helper()
	client := cluster.HTTPClient(nil)
	client.Timeout = 4 * time.Second
	client.Transport.(*http.Transport).DisableKeepAlives = false

	request, err := http.NewRequest(http.MethodPost, "http://"+m.ClientAddress()+"/v3/"+path, strings.NewReader(body))
	nodetest.NoError(t, err)
	request.Header.Set("Grpc-Metadata-Hasleader", "true")

	response, err := client.Do(request)
	nodetest.NoError(t, err)
	defer response.Body.Close()

	checkEqual(t, "HTTP status", response.StatusCode, http.StatusServiceUnavailable)
	checkEqual(t, "response.Close", response.Close, true)
}

// A partitioned member still accepts connections, so etcd's Go client sends it a third of its calls. The client retries
// a write on another member only after one particular error message, which the member must therefore use. Calls that
// need no other member are still served.
func TestCutOffMemberFailsNoWrite(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
		unhealthy := cluster.Follower()
		client := dialAll(t, cluster)
		ok := nodetest.Expect(t, nil)

		setLinksOf(cluster, unhealthy, memnet.Link{Cut: true})
		<-time.After(clientRedirectDelay)

		conn := cluster.Dial(unhealthy)
		for i := range 100 {
			ctx := nodetest.Context(t)
			ok(client.Put(clientv3.WithRequireLeader(ctx), "k", "v"))
			ok(client.RoleAdd(ctx, fmt.Sprint("role", i)))
			for _, what := range []string{"serializable range", "Status", "HashKV"} {
				ok(localReads(conn)[what](ctx))
			}
			<-time.After(200 * time.Millisecond)
		}

		if cluster.Metric(unhealthy, `raftsman_rejected_requests_total{reason="unhealthy"}`) == 0 {
			t.Error("the partitioned member rejected no request, want some of the writes to reach it")
		}
		_, err := pb.NewKVClient(conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
		checkErrorContains(t, "linearizable read", err, unhealthy+" is unhealthy: no leader is known",
			": use another member")
	})
}

// A load balancer that is slow to notice the fault sends a client back to the partitioned member. After the member's
// next health check, the client is redirected again.
func TestClientLeavesCutOffMemberAgain(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
		unhealthy := cluster.Follower()

		var backend atomic.Pointer[nodetest.Member]
		backend.Store(cluster.Member(unhealthy))
		conn, err := grpc.NewClient("passthrough:///balancer", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				return cluster.Network.Host("client").Dial(ctx, "tcp", backend.Load().ClientAddress())
			}))
		nodetest.NoError(t, err)
		defer conn.Close()

		setLinksOf(cluster, unhealthy, memnet.Link{Cut: true})
		<-time.After(2 * clientRedirectDelay)
		nodetest.Expect(t, nil)(localReads(conn)["Status"](t.Context()))

		backend.Store(cluster.Member(cluster.Leader()))
		<-time.After(5 * time.Second)
		nodetest.Expect(t, nil)(pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("k")}))
	})
}

// During a fault of 4 s, the member ends a keep-alive stream early only if the lease is short, the client is known to
// reopen the stream, and another member may be able to renew the lease.
func TestRenewalEndsEarlyOnlyToSaveItsLease(t *testing.T) {
	t.Parallel()
	cutOff := func(cluster *nodetest.Cluster, member string) {
		setLinksOf(cluster, member, memnet.Link{Cut: true})
	}
	stopOthers := func(cluster *nodetest.Cluster, member string) {
		for name := range cluster.Members() {
			if name != member {
				cluster.Crash(name)
			}
		}
	}

	for name, c := range map[string]struct {
		fault   func(*nodetest.Cluster, string)
		ttl     int64
		resumes bool       // whether the client announces that it reopens streams
		want    codes.Code // Unavailable if the member ends the stream, DeadlineExceeded if it keeps it open
	}{
		"a short lease is saved by ending the stream": {
			fault:   cutOff,
			ttl:     10,
			resumes: true,
			want:    codes.Unavailable,
		},
		"the client might not reopen the stream": {
			fault:   cutOff,
			ttl:     10,
			resumes: false,
			want:    codes.DeadlineExceeded,
		},
		"a long lease is not in danger yet": {
			fault:   cutOff,
			ttl:     30,
			resumes: true,
			want:    codes.DeadlineExceeded,
		},
		"no other member could renew the lease": {
			fault:   stopOthers,
			ttl:     10,
			resumes: true,
			want:    codes.DeadlineExceeded,
		},
	} {
		nodetest.InVirtualTime(t, func(t *testing.T) {
			cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
			unhealthy := cluster.Follower()
			leases := pb.NewLeaseClient(cluster.Dial(unhealthy))
			nodetest.Expect(t, nil)(leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 1, TTL: c.ttl}))

			c.fault(cluster, unhealthy)
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()

			// etcd's Go client sends this header, and always reopens its stream.
			if c.resumes {
				ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataClientAPIVersionKey, "3.7")
			}

			stream, err := leases.LeaseKeepAlive(ctx)
			nodetest.NoError(t, err)
			nodetest.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
			if _, err := stream.Recv(); status.Code(err) != c.want {
				t.Errorf("%s: the renewal ends with %v, want %v", name, err, c.want)
			}
			if c.want == codes.Unavailable {
				checkGatewayRejectsAndCloses(t, cluster, cluster.Member(unhealthy), "lease/keepalive", `{"ID":1}`)
			}
		})
	}
}

// The member still receives messages from its leader, but cannot forward a renewal. A client may reopen its stream
// without announcing that ability, so it must not wait for longer than etcd's request timeout.
func TestUnansweredRenewalEndsAsOnEtcd(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
		unhealthy := cluster.Follower()
		conn := cluster.Dial(unhealthy)
		grantLeases(t.Context(), t, conn, 1)

		renew := openRenewals(t.Context(), t, conn)
		nodetest.Expect(t, nil)(renew())

		for other := range cluster.Members() {
			cluster.Network.SetLink(unhealthy, other, memnet.Link{CutDialed: true})
		}

		// The member starts to redirect its clients while this renewal is waiting.
		<-time.After(3 * time.Second)
		waited, err := renew()
		timeout := cluster.Member(unhealthy).Config.RequestTimeout()
		if status.Code(err) != codes.Unavailable || (waited-timeout).Abs() > 200*time.Millisecond {
			t.Errorf("the renewal ends after %v with %v, want Unavailable after %v", waited, err, timeout)
		}
	})
}

// openRenewals opens a stream, and returns a function that renews lease 1 on it and reports how long that took.
func openRenewals(ctx context.Context, t *testing.T, conn *grpc.ClientConn) func() (time.Duration, error) {
	t.Helper()
	stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	nodetest.NoError(t, err)

	return func() (time.Duration, error) {
		sent := time.Now()
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}) // Recv returns the cause of a failure
		_, err := stream.Recv()
		return time.Since(sent), err
	}
}

// A renewal times out just before its member sends GOAWAY, so the client can reopen its stream at the same member. The
// reopened stream must fail at once. A stream that was already open still gets the whole timeout.
func TestReopenedRenewalDoesNotWaitAgain(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
		unhealthy := cluster.Follower()
		conn := cluster.Dial(unhealthy)
		grantLeases(t.Context(), t, conn, 1)
		timeout := cluster.Member(unhealthy).Config.RequestTimeout()

		renewOnOldStream := openRenewals(t.Context(), t, conn)
		setLinksOf(cluster, unhealthy, memnet.Link{Cut: true})

		if waited, err := openRenewals(t.Context(), t, conn)(); waited < timeout || err == nil {
			t.Fatalf("the first renewal ends after %v with %v, want an error after %v", waited, err, timeout)
		}
		if waited, err := openRenewals(t.Context(), t, conn)(); waited > time.Second || err == nil {
			t.Errorf("the reopened stream ends after %v with %v, want a prompt error", waited, err)
		}
		if waited, err := renewOnOldStream(); waited < timeout {
			t.Errorf("the older stream ends after %v with %v, want %v", waited, err, timeout)
		}
	})
}

// A member behind a slow link redirects its clients, but can still renew leases. A client with a single endpoint could
// not open another stream, so the member keeps the stream open until a renewal is late.
func TestUnhealthyMemberKeepsWorkingRenewals(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
		unhealthy := cluster.Follower()
		conn := cluster.Dial(unhealthy)
		nodetest.Expect(t, nil)(pb.NewLeaseClient(conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 1, TTL: 60}))

		// This header identifies etcd's Go client, whose streams a member may end early.
		ctx := metadata.AppendToOutgoingContext(t.Context(), rpctypes.MetadataClientAPIVersionKey, "3.7")
		renew := openRenewals(ctx, t, conn)
		nodetest.Expect(t, nil)(renew())

		// The member is unhealthy on these links, as the gateway shows, but renewals keep working.
		setLinksOf(cluster, unhealthy, memnet.Link{Delay: 900 * time.Millisecond})
		for range 20 {
			nodetest.Expect(t, nil)(renew())
		}
		checkGatewayRejectsAndCloses(t, cluster, cluster.Member(unhealthy), "kv/range", `{"key":"YQ=="}`)

		setLinksOf(cluster, unhealthy, memnet.Link{Cut: true})
		if waited, err := renew(); status.Code(err) != codes.Unavailable || waited > 3*time.Second {
			t.Errorf("the late renewal ends after %v with %v, want Unavailable after 2 s", waited, err)
		}
	})
}

// At every moment of a long fault, a client with a single endpoint is either waiting at its member or about to
// reconnect. It is therefore served soon after the fault ends, whenever that is.
func TestBackoffDoesNotGrowAtUnhealthyMember(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
		unhealthy := cluster.Member(cluster.Follower())
		unhealthy.Runner.RejectRequests()
		<-time.After(clientRedirectDelay)

		var attempts atomic.Int64
		conn, err := grpc.NewClient("passthrough:///member", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				attempts.Add(1)
				return cluster.Network.Host("client").Dial(ctx, "tcp", unhealthy.ClientAddress())
			}))
		nodetest.NoError(t, err)
		defer conn.Close()

		// The member rejects connections in rounds of 8 s, each of which costs the client two attempts. That makes
		// about 10 attempts in 40 s. With a growing backoff there would be fewer and fewer.
		for range 5 {
			ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
			_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k")}, grpc.WaitForReady(true))
			cancel()

			if n := attempts.Swap(0); status.Code(err) != codes.DeadlineExceeded || n < 9 || n > 15 {
				t.Fatalf("the put ends with %v after %d attempts to connect, want a timeout after about 10", err, n)
			}
		}
	})
}

// To redirect its clients, a member replaces its gRPC server. The old server keeps running as long as a stream is open
// on it, so each fault in this test leaves one server behind. Such a server must be cheap.
func TestOpenWatchesKeepFewGoroutines(t *testing.T) {
	nodetest.InVirtualTime(t, func(t *testing.T) { // not in parallel, because it counts all goroutines
		cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
		unhealthy := cluster.Follower()

		const faults = 5
		goroutinesAfterFaults := func() int {
			for range faults {
				nodetest.OpenWatch(t.Context(), t,
					cluster.Dial(unhealthy)).Create(&pb.WatchCreateRequest{Key: []byte("k")})
				setLinksOf(cluster, unhealthy, memnet.Link{Cut: true})
				<-time.After(clientRedirectDelay)
				setLinksOf(cluster, unhealthy, memnet.Link{})
				cluster.AwaitReady(unhealthy)
			}
			return runtime.NumGoroutine()
		}

		before := goroutinesAfterFaults()
		if each := (goroutinesAfterFaults() - before) / faults; each > 40 {
			t.Errorf("each fault leaves %d goroutines behind (including the client's), want at most 40", each)
		}
	})
}
