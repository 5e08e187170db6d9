package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/credentials"

	"raftsman.dev/hack/e2e/lib/load"
)

// security selects how a cluster is protected. With auth, a client presents its certificate if there is TLS, and
// otherwise a token.
type security struct{ tls, auth bool }

// The user of the rows with authentication, whose role has the same name. It is not root, so that the members check
// its permissions.
const (
	benchUser     = "bench"
	benchPassword = "bench password"
)

// broadCluster is the running cluster of one system in `bench broad`.
type broadCluster struct {
	*group
	settings *broadOptions
	web      *http.Client
	token    string
	loaded   map[corpus][]string // the keys of each corpus that has been written
}

// startCluster starts a cluster without data. If it succeeds, the caller must call stop.
func (o *broadOptions) startCluster(ctx context.Context, s system, sec security) (*broadCluster, error) {
	s.TLS = sec.tls
	s.Gateway = true
	g, err := o.start(ctx, s, nil)
	if err != nil {
		return nil, err
	}

	c := &broadCluster{group: g, settings: o, loaded: map[corpus][]string{}}
	if err := c.secure(ctx, sec); err != nil {
		return nil, g.stop(ctx, fmt.Errorf("%s: set up TLS and users: %w", s.Name, err))
	}
	return c, nil
}

// secure enables authentication if necessary, and gives the clients their credentials.
func (c *broadCluster) secure(ctx context.Context, sec security) (err error) {
	var config *tls.Config
	if sec.tls {
		if config, err = c.ClientTLS(benchUser); err != nil {
			return err
		}
	}
	c.web = &http.Client{Transport: &http.Transport{TLSClientConfig: config, MaxIdleConnsPerHost: manyClients}}

	s := c.newSession(0, false)
	if err := addUsers(ctx, s); err != nil {
		return err
	}
	if sec.auth {
		if err := s.call(ctx, &pb.AuthEnableRequest{}, nil); err != nil {
			return err
		}
	}

	switch {
	case sec.tls:
		c.Credentials = credentials.NewTLS(config)
		return errors.Join(load.Disconnect(c.clients), c.connect(c.settings.conns))
	case sec.auth:
		c.token, err = s.logIn(ctx, benchUser)
	}
	return err
}

func addUsers(ctx context.Context, s *session) error {
	everything := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte{0}, RangeEnd: []byte{0}}
	for _, name := range []string{"root", benchUser} {
		err := s.callAll(ctx,
			&pb.AuthRoleAddRequest{Name: name},
			&pb.AuthRoleGrantPermissionRequest{Name: name, Perm: everything},
			&pb.AuthUserAddRequest{Name: name, Password: benchPassword},
			&pb.AuthUserGrantRoleRequest{User: name, Role: name})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *broadCluster) newSession(i int, overHTTP bool) *session {
	s := &session{
		worker:  newWorker(c.settings.seed, i, valueBytes),
		cluster: c,
		client:  c.clients[i%len(c.clients)],
		token:   c.token,
	}
	if overHTTP {
		s.urls = c.URLs()
	}
	return s
}

// prepare returns the sessions of a row, after it has loaded the row's corpus and run its setUp.
func (c *broadCluster) prepare(ctx context.Context, row broadRow) ([]*session, error) {
	if err := c.load(ctx, row.data); err != nil {
		return nil, err
	}

	sessions := make([]*session, row.clients)
	for i := range sessions {
		sessions[i] = c.newSession(i, row.overHTTP)
		sessions[i].data = row.data
		sessions[i].keys = c.loaded[row.data]
		sessions[i].name = fmt.Sprintf("own/%s/%d", row.name, i)
	}

	if row.setUp == nil {
		return sessions, nil
	}
	return sessions, row.setUp(ctx, sessions)
}

// corpus describes keys that rows read. size is the average size of their values.
type corpus struct {
	prefix       string
	keys, size   int
	compressible bool // the values compress to about half of their size, as Pods do
	shuffled     bool // the keys are written one by one, in random order
}

// value returns a new value for one of the keys.
func (c corpus) value(random *rand.Rand) []byte {
	value := randomValue(c.size, random)
	if !c.compressible {
		return value
	}

	// Three of five parts repeat an earlier part of the value.
	const part = 32
	for at := part; at+part <= len(value); at += part {
		if random.IntN(5) < 3 {
			copy(value[at:at+part], value[random.IntN(at/part)*part:])
		}
	}
	return value
}

// load writes a corpus, unless it is empty or has been written before, and waits until the members are idle.
func (c *broadCluster) load(ctx context.Context, data corpus) error {
	if data.keys == 0 || c.loaded[data] != nil {
		return nil
	}

	random := rand.New(rand.NewPCG(c.settings.seed, uint64(data.keys)))
	names := make([]string, data.keys)
	for i := range names {
		names[i] = fmt.Sprintf("%s%06d-%x", data.prefix, i, random.Uint64()>>random.IntN(64))
	}

	var err error
	if data.shuffled {
		err = c.putShuffled(ctx, data, slices.Clone(names), random)
	} else {
		t := trial{group: c.group, seed: c.settings.seed}
		err = t.writeKeys(withToken(ctx, c.token), data.keys, func(i int, random *rand.Rand) clientv3.Op {
			return clientv3.OpPut(names[i], string(data.value(random)))
		})
	}
	if err != nil {
		return err
	}
	c.loaded[data] = names

	_, err = c.settle(ctx, 200*time.Millisecond, 10*time.Second)
	return err
}

// putShuffled puts the keys in random order, each with a request of its own. With large transactions, etcd would keep
// the whole corpus in memory as the tail of its log.
func (c *broadCluster) putShuffled(ctx context.Context, data corpus, names []string, random *rand.Rand) error {
	random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })

	sessions := make([]*session, manyClients)
	for i := range sessions {
		sessions[i] = c.newSession(i, false)
	}
	return each(func(ctx context.Context, s *session) (err error) {
		for i := s.i; i < len(names) && err == nil; i += len(sessions) {
			err = s.call(ctx, &pb.PutRequest{Key: []byte(names[i]), Value: data.value(s.rng)}, nil)
		}
		return err
	})(ctx, sessions)
}

// randomValue returns an incompressible value whose size is within a quarter of the given size.
func randomValue(size int, random *rand.Rand) []byte {
	value := make([]byte, size-size/4+random.IntN(size/2+1))
	fillRandom(value, random)
	return value
}
