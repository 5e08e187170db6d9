package etcdapi

import (
	"context"
	"errors"

	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// authorize calls permits with the caller's rights in this member's current auth state. While authentication is
// disabled, it returns nil without calling permits.
func (s *Services) authorize(ctx context.Context, permits func(auth.Rights) error) error {
	return intercept.Authorize(ctx, s.Auth, permits)
}

// propose replicates a client's command, and returns its result or error.
//
// The authoritative permission check happens when the store applies the command, because an entry that revokes a
// permission may precede the command in the log. The check here only keeps most unauthorized commands out of the log.
//
// While authentication is disabled, commands carry no caller, which keeps the log smaller. If authentication is enabled
// before such a command is applied, the command fails without effect, and is proposed again with its caller.
func (s *Services) propose(ctx context.Context, c command.Command) (kv.Result, error) {
	for {
		err := s.authorize(ctx, func(r auth.Rights) error {
			c.Caller = intercept.CallerOf(ctx)
			return s.Authorize(r, c)
		})
		if err != nil {
			return kv.Result{}, err
		}

		res, err := s.Propose(ctx, c)
		intercept.EndStage(ctx, intercept.StageReplication)
		if err != nil {
			return res, err
		}
		// ErrNoUser means that authentication was enabled in the meantime, so try again with the caller.
		if !errors.Is(res.Err, auth.ErrNoUser) {
			return res, res.Err
		}
	}
}

// read executes a client's read-only transaction. If the permissions changed during the read, it checks them again (see
// kv.Store.Auth). Otherwise a user could read a value that was written after the user lost access:
//
//	this request    check passes                                     read returns the secret
//	the applier                     revoke the role, put a secret
func (s *Services) read(ctx context.Context, c command.Command) (kv.Result, error) {
	before := s.AuthState()
	permits := func(r auth.Rights) error { return s.Authorize(r, c) }
	if err := s.authorize(ctx, permits); err != nil {
		return kv.Result{}, err
	}

	res, err := s.Read(ctx, c.Txn)
	intercept.EndStage(ctx, intercept.StageRead)
	if after := s.AuthState(); after != before {
		if err := intercept.Check(ctx, after, permits); err != nil {
			return kv.Result{}, err
		}
	}
	return res, err
}

// extendToken extends the lifetime of the token that a long-running call uses. This matches etcd, which checks the
// token for each lease renewal, each new watcher and each step of a lock or election, and extends a simple token at
// each check.
func (s *Services) extendToken(ctx context.Context) {
	if token, ok := intercept.TokenOf(ctx); ok {
		s.Logins.Extend(token)
	}
}
