package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/status"
)

// etcdctlOptions holds the flags of `kubectl raft etcdctl`.
type etcdctlOptions struct {
	members []string
	all     bool
}

func (p plugin) newEtcdctlCommand() *cobra.Command {
	var o etcdctlOptions
	cmd := &cobra.Command{
		Use:   "etcdctl [NAME] -- ARGUMENTS",
		Short: "Run etcdctl against a cluster as the root user",
		Long: `Run your local etcdctl against a cluster through port forwarding. The command authenticates as the
root user with the certificate in the NAME-client Secret, and returns etcdctl's exit code.

etcdctl's --cluster flag does not work from outside Kubernetes. Use --all instead.`,
		Example: `  kubectl raft etcdctl demo -- put greeting hello
  kubectl raft etcdctl demo -- snapshot save demo.db
  kubectl raft etcdctl demo --all -- endpoint status -w table`,
		Args: func(cmd *cobra.Command, _ []string) error {
			if names := cmd.ArgsLenAtDash(); names < 0 || names > 1 {
				return errors.New("put -- before the arguments of etcdctl: kubectl raft etcdctl NAME -- get KEY")
			}
			return nil
		},
	}

	cmd.Flags().StringSliceVar(&o.members, "member", nil, "members to use as endpoints (default: the leader)")
	cmd.Flags().BoolVar(&o.all, "all", false, "use all members as endpoints")
	cmd.MarkFlagsMutuallyExclusive("member", "all")
	_ = cmd.RegisterFlagCompletionFunc("member", p.completeMember) // fails only for an unknown flag
	return p.onCluster(cmd, o.run)
}

func (o *etcdctlOptions) run(cmd *cobra.Command, c kube.Cluster, args []string) error {
	program, err := exec.LookPath("etcdctl")
	if err != nil {
		return fmt.Errorf("%w: install etcdctl on this machine", err)
	}

	ctx := cmd.Context()
	members, err := o.endpoints(ctx, c)
	if err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "kubectl-raft-") // mode 0700, because it will hold a private key
	if err != nil {
		return fmt.Errorf("create a directory for the certificate: %w", err)
	}
	defer os.RemoveAll(dir)

	// Keep forwarding after a signal, because etcdctl needs the connection to release its locks before it exits.
	forwarding, stopForwarding := context.WithCancel(context.WithoutCancel(ctx))
	defer stopForwarding()
	environment, err := c.ForwardClients(forwarding, members, dir, func(err error) { warn(cmd, err) })
	if err != nil {
		return err
	}

	etcdctl := exec.CommandContext(ctx, program, args...)
	etcdctl.Env = append(os.Environ(), environment...)
	etcdctl.Stdin = cmd.InOrStdin()
	etcdctl.Stdout = output.Unescaped(cmd.OutOrStdout())
	etcdctl.Stderr = output.Unescaped(cmd.ErrOrStderr())
	etcdctl.Cancel = func() error { return etcdctl.Process.Signal(os.Interrupt) }
	etcdctl.WaitDelay = 5 * time.Second

	err = etcdctl.Run()
	if exited, ok := errors.AsType[*exec.ExitError](err); ok {
		return output.ExitCode(max(exited.ExitCode(), 1))
	}
	return err
}

// endpoints returns the names of the members to connect to.
func (o *etcdctlOptions) endpoints(ctx context.Context, c kube.Cluster) (members []string, err error) {
	if o.all {
		for _, m := range c.Status.Members {
			members = append(members, m.Name)
		}
		return slices.Compact(members), nil // a name is listed twice during a replacement
	}
	if len(o.members) > 0 {
		return o.members, nil
	}

	member, err := c.ChooseMember(ctx, status.RoleLeader)
	return []string{member}, err
}
