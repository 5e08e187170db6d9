package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/term"
	"google.golang.org/grpc/connectivity"

	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/node/backup/etcdclient"
)

// The commands put, get, del and watch let new users try the store without installing etcdctl. Their flags and their
// output match etcdctl's. For anything more advanced, users need etcdctl itself.

// The values of --write-out.
const (
	formatSimple = "simple"
	formatJSON   = "json"
)

// keyFlags holds the flags of these commands. Each command registers only some of them.
type keyFlags struct {
	prefix    bool
	keysOnly  bool
	valueOnly bool
	limit     int64
	revision  int64
	format    string
}

func (f *keyFlags) validate() error {
	switch {
	case f.format != formatSimple && f.format != formatJSON:
		return fmt.Errorf("--write-out is %q: specify simple or json, or use etcdctl for its other formats", f.format)
	case f.valueOnly && (f.keysOnly || f.format == formatJSON):
		return errors.New("--print-value-only cannot be combined with --keys-only or --write-out json")
	case f.limit < 0 || f.revision < 0:
		return errors.New("--limit and --rev must not be negative")
	}
	return nil
}

// keyRequest holds the arguments and the client for one invocation of these commands.
type keyRequest struct {
	keyFlags
	cmd    *cobra.Command
	client *clientv3.Client
	key    string
	value  string
}

// newPutCommand returns `raftsman put`.
func newPutCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "put KEY [VALUE]",
		Short: "Write a key; without VALUE, the value is read from standard input",
		Args:  keyArguments(2),
	}
	return asKeyCommand(cmd, &keyFlags{}, keyRequest.put)
}

// newGetCommand returns `raftsman get`.
func newGetCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "get KEY", Short: "Print a key and its value", Args: keyArguments(1)}

	var o keyFlags
	f := cmd.Flags()
	f.BoolVar(&o.prefix, "prefix", false, "print all keys that begin with KEY")
	f.BoolVar(&o.keysOnly, "keys-only", false, "print an empty line instead of each value")
	f.BoolVar(&o.valueOnly, "print-value-only", false, "print the values without their keys")
	f.Int64Var(&o.limit, "limit", 0, "maximum number of keys to print (default: all)")
	f.Int64Var(&o.revision, "rev", 0, "read the keys as they were at this revision (default: the current revision)")
	return asKeyCommand(cmd, &o, keyRequest.get)
}

// newDelCommand returns `raftsman del`.
func newDelCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "del KEY", Short: "Delete a key and print the number of deleted keys",
		Args: keyArguments(1)}

	var o keyFlags
	cmd.Flags().BoolVar(&o.prefix, "prefix", false, "delete all keys that begin with KEY")
	return asKeyCommand(cmd, &o, keyRequest.del)
}

// newWatchCommand returns `raftsman watch`.
func newWatchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "watch KEY",
		Short: "Watch a key until you press Ctrl-C or the member loses its leader",
		Args:  keyArguments(1),
	}

	var o keyFlags
	cmd.Flags().BoolVar(&o.prefix, "prefix", false, "watch all keys that begin with KEY")
	cmd.Flags().Int64Var(&o.revision, "rev", 0, "print the changes from this revision on (default: only new changes)")
	return asKeyCommand(cmd, &o, keyRequest.watch)
}

// keyArguments returns a validator that requires a key, and accepts at most the given total number of arguments.
func keyArguments(most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || len(args) > most {
			return fmt.Errorf("write `raftsman %s`, with quotes around an argument that has spaces; "+
				"for a range of keys, use etcdctl", cmd.Use)
		}
		return nil
	}
}

// asKeyCommand adds the connection flags and --write-out to cmd, and sets run as its action. run's context expires
// after etcdclient.RequestTimeout.
func asKeyCommand(cmd *cobra.Command, o *keyFlags, run func(keyRequest, context.Context) error) *cobra.Command {
	cmd.Long = cmd.Short + ".\n\nPut -- before an argument that begins with a dash. For more options, use etcdctl."

	var flags clientFlags
	flags.register(cmd, "user name", defaultEndpoint)
	cmd.Flags().StringVarP(&o.format, "write-out", "w", formatSimple, "output format, as in etcdctl: simple or json")
	cmd.SetFlagErrorFunc(explainUnknownFlag)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := o.validate(); err != nil {
			return err
		}
		if err := flags.resolve(cmd); err != nil {
			return err
		}

		r, err := newKeyRequest(cmd, *o, args)
		if err != nil {
			return err
		}

		r.client, err = flags.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer r.client.Close()

		if err := r.awaitConnection(&flags); err != nil {
			return fmt.Errorf("%s %q: %w", cmd.Name(), r.key, err)
		}

		ctx, cancel := context.WithTimeout(cmd.Context(), etcdclient.RequestTimeout)
		defer cancel()

		err = run(r, ctx)
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			err = r.explainTimeout(err)
		case errors.Is(err, rpctypes.ErrUserEmpty):
			err = fmt.Errorf("%w: authentication is enabled, so add --user, --cert-dir, or --cert and --key", err)
		case errors.Is(err, rpctypes.ErrCompacted):
			err = fmt.Errorf("%w: specify a later --rev, or restore the revision from a backup", err)
		}
		if err != nil {
			return fmt.Errorf("%s %q: %w", cmd.Name(), r.key, err)
		}
		return nil
	}
	return cmd
}

// explainUnknownFlag extends the usual error. An unknown long flag is most likely one of etcdctl's, and an unknown
// short flag is most likely a negative number.
func explainUnknownFlag(cmd *cobra.Command, err error) error {
	explained := cmd.Parent().FlagErrorFunc()(cmd, err)
	unknown, isUnknown := errors.AsType[*pflag.NotExistError](err)
	switch {
	case !isUnknown:
		return explained
	case unknown.GetSpecifiedShortnames() != "":
		return fmt.Errorf("%w, or put -- before an argument that begins with a dash", explained)
	}
	return fmt.Errorf("%w, or use `etcdctl %s`, which has more flags", explained, cmd.Name())
}

// awaitConnection waits for a connection to a member, which may still be starting. Connecting is a separate step,
// because a request's timeout does not tell whether the request was sent.
func (r keyRequest) awaitConnection(flags *clientFlags) error {
	ctx, cancel := context.WithTimeout(r.cmd.Context(), etcdclient.RequestTimeout)
	defer cancel()

	conn := r.client.ActiveConnection()
	conn.Connect()
	for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
		if !conn.WaitForStateChange(ctx, state) {
			return r.explainNoConnection(flags)
		}
	}
	return nil
}

// explainNoConnection returns an error with the reason why the client cannot connect, and with advice.
func (r keyRequest) explainNoConnection(flags *clientFlags) error {
	cfg, err := flags.config()
	if err := cmp.Or(err, cfg.CheckNotStandby(r.cmd.Context())); err != nil {
		return err
	}

	cause := cmp.Or(etcdclient.ConnectionError(r.cmd.Context(), r.client), context.DeadlineExceeded)
	return fmt.Errorf("cannot connect to %s, so the request was not sent: %w; list all members in --endpoints, "+
		"and set --cert-dir (or --cacert, --cert and --key) if they use TLS, or omit these flags if they do not; "+
		"`raftsman status` shows whether a member is unhealthy", strings.Join(r.client.Endpoints(), ","), cause)
}

// explainTimeout adds advice to the timeout of a request.
func (r keyRequest) explainTimeout(err error) error {
	what := fmt.Sprintf("no answer from %s within %v",
		strings.Join(r.client.Endpoints(), ","), etcdclient.RequestTimeout)
	if name := r.cmd.Name(); name == "put" || name == "del" {
		what += ", so the outcome is unknown"
	}
	return fmt.Errorf("%s: `raftsman status` shows whether the cluster has a quorum (%w)", what, err)
}

// newKeyRequest parses the command's arguments. For a put without a value, it reads the value from standard input.
func newKeyRequest(cmd *cobra.Command, flags keyFlags, args []string) (keyRequest, error) {
	r := keyRequest{keyFlags: flags, cmd: cmd, key: args[0]}

	switch {
	case len(args) == 2:
		r.value = args[1]
	case cmd.Name() == "put":
		if in, ok := cmd.InOrStdin().(*os.File); ok && term.IsTerminal(int(in.Fd())) {
			cmd.PrintErrln("type the value, and end it with Ctrl-D")
		}

		value, err := io.ReadAll(cmd.InOrStdin())
		if err != nil {
			return r, fmt.Errorf("read the value from standard input: %w", err)
		}
		if len(value) == 0 {
			return r, errors.New("standard input is empty: to write an empty value, pass '' as VALUE")
		}
		r.value = string(value)
	}
	return r, nil
}

// options returns the given options, and the option that selects the prefix if --prefix is set.
func (r keyRequest) options(options ...clientv3.OpOption) []clientv3.OpOption {
	if r.prefix {
		return append(options, clientv3.WithPrefix())
	}
	return options
}

// print writes a response to standard output, either as JSON or by calling asText.
func (r keyRequest) print(response any, asText func(io.Writer)) error {
	out := bufio.NewWriter(output.Data(r.cmd.OutOrStdout())) // remembers a write error, so asText need not check

	var err error
	if r.format == formatJSON {
		err = json.NewEncoder(out).Encode(response)
	} else {
		asText(out)
	}

	if err := cmp.Or(err, out.Flush()); err != nil {
		return fmt.Errorf("the request has succeeded, but its result cannot be printed: %w", err)
	}
	return nil
}

func (r keyRequest) put(ctx context.Context) error {
	response, err := r.client.Put(ctx, r.key, r.value)
	if err != nil {
		return err
	}
	return r.print(response, func(w io.Writer) { fmt.Fprintln(w, "OK") })
}

func (r keyRequest) get(ctx context.Context) error {
	options := r.options(clientv3.WithRev(r.revision), clientv3.WithLimit(r.limit))
	if r.keysOnly {
		options = append(options, clientv3.WithKeysOnly())
	}
	response, err := r.client.Get(ctx, r.key, options...)
	if err != nil {
		return err
	}

	return r.print(response, func(w io.Writer) {
		for _, kv := range response.Kvs {
			if !r.valueOnly {
				fmt.Fprintf(w, "%s\n", kv.Key)
			}
			fmt.Fprintf(w, "%s\n", kv.Value)
		}
	})
}

func (r keyRequest) del(ctx context.Context) error {
	response, err := r.client.Delete(ctx, r.key, r.options()...)
	if err != nil {
		return err
	}
	return r.print(response, func(w io.Writer) { fmt.Fprintln(w, response.Deleted) })
}

func (r keyRequest) watch(ctx context.Context) error {
	// Start with a read, which times out if no member is reachable. A watch would wait silently for a connection.
	now, err := r.client.Get(ctx, r.key, r.options(clientv3.WithCountOnly())...)
	if err != nil {
		return err
	}

	// As in etcdctl, end the watch if the member loses its leader. Otherwise it would look as if nothing had changed.
	untilSignal, stop := process.UntilSignal(clientv3.WithRequireLeader(r.cmd.Context()))
	defer stop()
	go r.reportOutages(untilSignal)

	first := cmp.Or(r.revision, now.Header.Revision+1)
	for response := range r.client.Watch(untilSignal, r.key, r.options(clientv3.WithRev(first))...) {
		if err := response.Err(); err != nil {
			return err
		}

		err := r.print(&response, func(w io.Writer) {
			for _, e := range response.Events {
				fmt.Fprintf(w, "%s\n%s\n%s\n", e.Type, e.Kv.Key, e.Kv.Value)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// reportOutages prints a message whenever the client loses its connections to all endpoints, until ctx is done. The
// client resumes a watch automatically without reporting an error, so an outage would otherwise go unnoticed.
func (r keyRequest) reportOutages(ctx context.Context) {
	conn := r.client.ActiveConnection()
	state := connectivity.Ready

	for conn.WaitForStateChange(ctx, state) {
		state = conn.GetState()
		if state == connectivity.TransientFailure {
			r.cmd.PrintErrf("no connection to %s: the watch resumes when a member is back\n",
				strings.Join(r.client.Endpoints(), ","))
		}
	}
}
