package kv

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/turn"
)

// TestWritesTakeTurns: the writes of a user wait while its others have too much work, also if each of them has little.
// A small write and those of another user do not wait.
func TestWritesTakeTurns(t *testing.T) {
	const keys = 1000
	tests := map[string]Txn{
		"many puts":         commandOf(numberedPuts("new", keys/operationWork, nil)...).Txn,
		"a scan":            comparesOn("p", 1),
		"a scan of deleted": comparesOn("d", 1),
	}

	for name, txn := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newLimitStore(t)
				s.want(nil, commandOf(numberedPuts("p", keys, nil)...), commandOf(numberedPuts("d", keys, nil)...))
				s.want(nil, commandOf(Op{Delete: &DeleteRequest{Key: []byte("d"), End: []byte("e")}}))

				const sent = 2 * turn.MaxWriteWork / keys
				user := turn.NewContext(t.Context(), turn.NewShare())
				began := make(chan func(), sent)
				for range sent {
					go func() {
						end, err := s.AwaitTurn(user, &Command{Txn: txn})
						if err != nil {
							t.Error(err)
						}
						began <- end
					}()
				}

				synctest.Wait()
				if len(began) < sent/4 || len(began) > sent/2 {
					t.Errorf("%d of %d writes have begun, want nearly half of them", len(began), sent)
				}

				small := commandOf(numberedPuts("new", fewOperations, nil)...)
				_, err := s.AwaitTurn(user, &small)
				must(t, err)
				_, err = s.AwaitTurn(turn.NewContext(t.Context(), turn.NewShare()), &Command{Txn: txn})
				must(t, err)

				for range sent {
					end := <-began
					end()
				}
			})
		})
	}
}

// TestLongScanGivesWay: a scan pauses within its turn while the applier lags, and only then.
func TestLongScanGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLimitStore(t)
		s.want(nil, commandOf(numberedPuts("p", 5000, nil)...))

		var shares turn.Shares[string]
		for _, lagging := range []bool{false, true} {
			shares.SetLagging(lagging)
			began := time.Now()
			_, err := s.Read(turn.NewContext(t.Context(), shares.Of("user")), everything())
			must(t, err)

			if paused := time.Since(began); (paused > 0) != lagging {
				t.Errorf("lagging %v: the scan has paused for %v", lagging, paused)
			}
		}
	})
}

// TestWriteBeyondTheLimitIsNotProposed: it does not keep its turn either.
func TestWriteBeyondTheLimitIsNotProposed(t *testing.T) {
	s := newLimitStore(t)
	s.want(nil, commandOf(numberedPuts("p", turn.MaxWriteWork, nil)...))

	user := turn.NewContext(t.Context(), turn.NewShare())
	for range 2 {
		if _, err := s.AwaitTurn(user, &Command{Txn: comparesOn("p", 30)}); !errors.Is(err, limit.ErrWork) {
			t.Fatalf("got %v, want %v", err, limit.ErrWork)
		}
	}
}

// TestScansTakeTurns: every kind of scan waits while its user has no turn left. A read of one key does not.
func TestScansTakeTurns(t *testing.T) {
	scan := commandOf(rangeOn("p", 0))
	remove := commandOf(Op{Delete: &DeleteRequest{Key: []byte("p"), End: []byte("q")}})
	tests := map[string]func(context.Context, *Store) error{
		"Read": func(ctx context.Context, s *Store) error {
			_, err := s.Read(ctx, scan.Txn)
			return err
		},
		"ReserveAnswer": func(ctx context.Context, s *Store) error {
			_, err := s.ReserveAnswer(ctx, &scan.Txn, nil)
			return err
		},
		"AwaitTurn": func(ctx context.Context, s *Store) error {
			_, err := s.AwaitTurn(ctx, &remove)
			return err
		},
		"DeletionBytes": func(ctx context.Context, s *Store) error {
			_, _, err := s.DeletionBytes(ctx, &remove, 1<<20)
			return err
		},
		"Stream": func(ctx context.Context, s *Store) error {
			v := s.View()
			defer v.Close()
			return v.Stream(ctx, scan.Txn.Success[0].Range, 100, anyRoom, func(Chunk) error { return nil })
		},
	}

	for name, call := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newLimitStore(t)
				s.want(nil, commandOf(numberedPuts("p", 10, nil)...))

				user := turn.NewContext(t.Context(), turn.NewShare())
				release := make(chan struct{})
				for range 1000 { // more than there are processors
					go turn.Run(user, func() error { //nolint:errcheck // the context does not end
						<-release
						return nil
					})
				}
				synctest.Wait()

				done := make(chan error, 1)
				go func() { done <- call(user, s.Store) }()
				synctest.Wait()
				if len(done) > 0 {
					t.Error("the scan has not waited")
				}

				_, err := s.Read(user, commandOf(Op{Range: &RangeRequest{Key: []byte("p1")}}).Txn)
				must(t, err)
				must(t, call(turn.NewContext(t.Context(), turn.NewShare()), s.Store))

				close(release)
				must(t, <-done)
			})
		})
	}
}
