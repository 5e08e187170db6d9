package load

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// heldLock is a lock of the official client that one session holds, and for which a rival session waits.
type heldLock struct {
	session *concurrency.Session
	mutex   *concurrency.Mutex
	// rival receives the result of the rival's only call of Lock.
	rival chan error
}

// holdLock takes a lock, and starts the rival. Both sessions end when their clients are closed.
func holdLock(ctx context.Context, holder, rival *clientv3.Client, name string) (*heldLock, error) {
	session, err := newSession(ctx, holder)
	if err != nil {
		return nil, err
	}
	rivalSession, err := newSession(ctx, rival)
	if err != nil {
		return nil, err
	}

	l := &heldLock{session: session, mutex: concurrency.NewMutex(session, name), rival: make(chan error, 1)}
	if err := l.mutex.Lock(ctx); err != nil {
		return nil, err
	}
	go func() { l.rival <- concurrency.NewMutex(rivalSession, name).Lock(rival.Ctx()) }()
	return l, nil
}

// newSession returns a session that outlasts ctx.
func newSession(ctx context.Context, c *clientv3.Client) (*concurrency.Session, error) {
	lease, err := c.Grant(ctx, heldTTL)
	if err != nil {
		return nil, err
	}
	return concurrency.NewSession(c, concurrency.WithLease(lease.ID), concurrency.WithTTL(heldTTL))
}

// handOver releases the lock. It returns an error unless the holder has had the lock all the time, and the rival gets
// it only now.
func (l *heldLock) handOver(ctx context.Context) error {
	select {
	case <-l.session.Done():
		return errors.New("the holder of the lock has lost its session")
	case err := <-l.rival:
		return errors.Join(errors.New("the rival has stopped waiting while the lock was held"), err)
	default:
	}

	// A session notices only after its TTL that the renewals fail.
	c := l.session.Client()
	if _, err := c.KeepAliveOnce(ctx, l.session.Lease()); err != nil {
		return fmt.Errorf("renew the lease of the lock: %w", err)
	}

	released, err := c.Txn(ctx).If(l.mutex.IsOwner()).Then(clientv3.OpDelete(l.mutex.Key())).Commit()
	if err != nil {
		return fmt.Errorf("release the lock: %w", err)
	}
	if !released.Succeeded {
		return errors.New("the holder of the lock has lost its key")
	}

	select {
	case err = <-l.rival:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("the rival has not got the released lock: %w", err)
	}
	return nil
}
