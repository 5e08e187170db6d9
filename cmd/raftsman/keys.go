package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/term"
	"google.golang.org/grpc/connectivity"

	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/node/backup/etcdclient"
)

// The commands put, get, del and watch let new users try the store without installing etcdctl. Their output matches
// etcdctl's. For anything more advanced, users need etcdctl itself.

// keyRequest holds the arguments and the client for one invocation of these commands.
type keyRequest struct {
	cmd     *cobra.Command
	client  *clientv3.Client
	key     string
	value   string
	options []clientv3.OpOption
}

// newPutCommand returns `raftsman put`.
func newPutCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "put KEY [VALUE]",
		Short: "Write a key; without VALUE, the value is read from standard input",
		Args:  keyArguments(2),
	}
	return asKeyCommand(cmd, keyRequest.put)
}

// newGetCommand returns `raftsman get`.
func newGetCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "get KEY", Short: "Print a key and its value", Args: keyArguments(1)}
	cmd.Flags().Bool("prefix", false, "print all keys that begin with KEY")
	return asKeyCommand(cmd, keyRequest.get)
}

// newDelCommand returns `raftsman del`.
func newDelCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "del KEY", Short: "Delete a key and print the number of deleted keys",
		Args: keyArguments(1)}
	cmd.Flags().Bool("prefix", false, "delete all keys that begin with KEY")
	return asKeyCommand(cmd, keyRequest.del)
}

// newWatchCommand returns `raftsman watch`.
func newWatchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "watch KEY",
		Short: "Watch a key until you press Ctrl-C or the member loses its leader",
		Args:  keyArguments(1),
	}
	cmd.Flags().Bool("prefix", false, "watch all keys that begin with KEY")
	return asKeyCommand(cmd, keyRequest.watch)
}

// keyArguments returns a validator that requires a key, and accepts at most the given total number of arguments.
func keyArguments(most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || len(args) > most {
			return fmt.Errorf("write `raftsman %s`, with quotes around an argument that has spaces", cmd.Use)
		}
		return nil
	}
}

// asKeyCommand adds the connection flags to cmd, and sets run as its action. run's context expires after
// etcdclient.RequestTimeout.
func asKeyCommand(cmd *cobra.Command, run func(keyRequest, context.Context) error) *cobra.Command {
	cmd.Long = cmd.Short + ".\n\nPut -- before an argument that begins with a dash. For more options, use etcdctl."

	var flags clientFlags
	flags.register(cmd, defaultEndpoint)
	cmd.Flags().Lookup("user").Usage = "user name; its password is read from " + passwordVariable

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := flags.resolveEndpoints(cmd); err != nil {
			return err
		}

		r, err := newKeyRequest(cmd, args)
		if err != nil {
			return err
		}

		r.client, err = flags.dial()
		if err != nil {
			return err
		}
		defer r.client.Close()

		ctx, cancel := context.WithTimeout(cmd.Context(), etcdclient.RequestTimeout)
		defer cancel()

		err = run(r, ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			err = r.explainTimeout(err)
		}
		if err != nil {
			return fmt.Errorf("%s %q: %w", cmd.Name(), r.key, err)
		}
		return nil
	}
	return cmd
}

// explainTimeout adds the likely cause and advice to a timeout error.
func (r keyRequest) explainTimeout(err error) error {
	what := fmt.Sprintf("no answer from %s within %v",
		strings.Join(r.client.Endpoints(), ","), etcdclient.RequestTimeout)
	if name := r.cmd.Name(); name == "put" || name == "del" {
		what += ", so the outcome is unknown"
	}

	if r.client.ActiveConnection().GetState() == connectivity.Ready {
		return fmt.Errorf("%s: `raftsman status` shows whether the cluster has a quorum (%w)", what, err)
	}

	ctx, cancel := context.WithTimeout(r.cmd.Context(), time.Second)
	defer cancel()
	_, cause := etcdclient.Status(ctx, r.client)

	return fmt.Errorf("%s: list all members in --endpoints, and set --cacert, --cert and --key if they use TLS, "+
		"or omit these flags if they do not; `raftsman status` shows whether a member is unhealthy (%w)",
		what, cmp.Or(cause, err))
}

// newKeyRequest parses the command's arguments. For a put without a value, it reads the value from standard input.
func newKeyRequest(cmd *cobra.Command, args []string) (keyRequest, error) {
	r := keyRequest{cmd: cmd, key: args[0]}
	if prefix, _ := cmd.Flags().GetBool("prefix"); prefix { // put has no such flag
		r.options = append(r.options, clientv3.WithPrefix())
	}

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

// printf writes a result to standard output.
func (r keyRequest) printf(format string, args ...any) error {
	if _, err := fmt.Fprintf(output.Data(r.cmd.OutOrStdout()), format, args...); err != nil {
		return fmt.Errorf("the request has succeeded, but its result cannot be printed: %w", err)
	}
	return nil
}

func (r keyRequest) put(ctx context.Context) error {
	if _, err := r.client.Put(ctx, r.key, r.value); err != nil {
		return err
	}
	return r.printf("OK\n")
}

func (r keyRequest) get(ctx context.Context) error {
	response, err := r.client.Get(ctx, r.key, r.options...)
	if err != nil {
		return err
	}

	for _, kv := range response.Kvs {
		if err := r.printf("%s\n%s\n", kv.Key, kv.Value); err != nil {
			return err
		}
	}
	return nil
}

func (r keyRequest) del(ctx context.Context) error {
	response, err := r.client.Delete(ctx, r.key, r.options...)
	if err != nil {
		return err
	}
	return r.printf("%d\n", response.Deleted)
}

func (r keyRequest) watch(ctx context.Context) error {
	// Start with a read, which times out if no member is reachable. A watch would wait silently for a connection.
	now, err := r.client.Get(ctx, r.key, append(r.options, clientv3.WithCountOnly())...)
	if err != nil {
		return err
	}

	// As in etcdctl, end the watch if the member loses its leader. Otherwise it would look as if nothing had changed.
	untilSignal, stop := process.UntilSignal(clientv3.WithRequireLeader(r.cmd.Context()))
	defer stop()
	go r.reportOutages(untilSignal)

	afterRead := clientv3.WithRev(now.Header.Revision + 1)
	for response := range r.client.Watch(untilSignal, r.key, append(r.options, afterRead)...) {
		if err := response.Err(); err != nil {
			return err
		}
		for _, e := range response.Events {
			if err := r.printf("%s\n%s\n%s\n", e.Type, e.Kv.Key, e.Kv.Value); err != nil {
				return err
			}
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
