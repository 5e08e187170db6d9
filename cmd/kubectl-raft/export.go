package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/validation"

	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
)

const exportWarning = "this export is secret: its keys and passwords give full access to the cluster and its backups"

func (p plugin) newExportCommand() *cobra.Command {
	var flags exportFlags
	cmd := &cobra.Command{
		Use:   "export NAME",
		Short: "Print everything that another site or namespace needs to run the cluster",
		Long: `Print a cluster's manifest, backup schedules, CAs, revocations, passwords and keys for kubectl apply.
The new cluster accepts the same clients, and they trust its certificate. The output is secret.

  --for standby     follows the archive, and serves no clients until you promote it
  --for rehearsal   is a standby without backups of its own, for a failover test
  --for restore     restores the newest state from the backups, after a disaster
  --for move        copies the running cluster, and waits for the cut-over

The output cannot change an existing RaftCluster. To refresh the Secrets of a cluster that you
have already created, use --secrets-only.`,
		Example: `  kubectl raft export demo | kubectl apply --context standby-site -f -
  kubectl raft export demo --for restore | age --recipient age1... > demo-kit.yaml.age
  kubectl raft export demo --for move --to new-namespace | kubectl apply -f -`,
		Args: argsBetween(1, 1),
	}
	flags.register(cmd)

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		options, err := flags.parse()
		if err != nil {
			return err
		}
		export, err := c.Export(cmd.Context(), options)
		if err != nil {
			return err
		}

		var comments strings.Builder
		for _, text := range append([]string{exportWarning}, export.Notes...) {
			warn(cmd, text)
			fmt.Fprintln(&comments, "# WARNING:", output.Cell(text))
		}
		_, err = fmt.Fprintf(output.Data(cmd.OutOrStdout()), "%s%s", &comments, export.YAML)
		return err
	})
}

type exportFlags struct {
	options     kube.ExportOptions
	purpose, to string
}

func (f *exportFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.purpose, "for", string(kube.ForStandby), "`PURPOSE`: standby, rehearsal, restore or move")
	flags.StringVar(&f.to, "to", "", "`NAMESPACE[/NAME]` of the new cluster, if they differ from the source's")
	flags.StringVar(&f.options.OperatorNamespace, "to-operator", "",
		"`NAMESPACE` of the new cluster's operator, if it differs from the source's")
	flags.StringSliceVar(&f.options.Endpoints, "endpoints", nil,
		"`URLS` of the source, for a move to another Kubernetes cluster")
	flags.BoolVar(&f.options.SecretsOnly, "secrets-only", false, "omit the RaftCluster and its backup schedules")
	cmd.MarkFlagsMutuallyExclusive("for", "secrets-only")
}

func (f *exportFlags) parse() (kube.ExportOptions, error) {
	o := f.options
	o.Purpose = kube.Purpose(f.purpose)
	purposes := []kube.Purpose{kube.ForStandby, kube.ForRehearsal, kube.ForRestore, kube.ForMove}
	switch {
	case !slices.Contains(purposes, o.Purpose):
		return o, fmt.Errorf("--for is %q: use standby, rehearsal, restore or move", f.purpose)
	case len(o.Endpoints) > 0 && o.Purpose != kube.ForMove:
		return o, errors.New("--endpoints applies only to a move: add --for move")
	case o.OperatorNamespace != "" && isInvalidName(o.OperatorNamespace):
		return o, fmt.Errorf("--to-operator is %q: use the name of a namespace", o.OperatorNamespace)
	case f.to != "" && slices.ContainsFunc(strings.SplitN(f.to, "/", 2), isInvalidName):
		return o, fmt.Errorf("--to is %q: use NAMESPACE or NAMESPACE/NAME", f.to)
	}

	o.To.Namespace, o.To.Name, _ = strings.Cut(f.to, "/")
	return o, nil
}

func isInvalidName(name string) bool { return len(validation.IsDNS1123Label(name)) > 0 }
