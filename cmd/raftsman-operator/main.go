// Command raftsman-operator manages the RaftClusters in a Kubernetes cluster. It ships in the same image as raftsman.
// It is a separate binary so that members do not link a Kubernetes client, and the operator does not link the storage
// engine.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/client/config"
	logf "sigs.k8s.io/controller-runtime/pkg/log"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/cmd/internal/release"
	"raftsman.dev/controllers"
)

func main() {
	os.Exit(output.Finish(os.Stderr, "raftsman-operator", newRootCommand().Execute()))
}

// newRootCommand returns the command that runs the operator until the process receives a shutdown signal.
func newRootCommand() *cobra.Command {
	o := controllers.Options{Version: release.Version}
	level := "info"

	cmd := &cobra.Command{
		Use:           "raftsman-operator",
		Short:         "Manage the RaftClusters of a Kubernetes cluster",
		Version:       release.Version,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          help.NoSubcommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log, err := process.NewLog(level)
			if err != nil {
				return err
			}
			o.Log = log

			if _, err := process.LimitMemory(log); err != nil {
				return err
			}

			ctx, stop := process.UntilSignal(cmd.Context())
			defer stop()
			return runOperator(ctx, o)
		},
	}

	registerOperatorFlags(cmd, &o)
	cmd.Flags().StringVar(&level, "log-level", level, process.LogLevelUsage)

	cmd.AddCommand(newProbeCommand())
	cmd.CompletionOptions.DisableDefaultCmd = true // the image has no shell
	help.Instead(cmd, "version", "run `raftsman-operator --version`")
	help.Install(cmd)
	input.Install(cmd)
	return cmd
}

func registerOperatorFlags(cmd *cobra.Command, o *controllers.Options) {
	f := cmd.Flags()
	f.StringVar(&o.MemberImage, "member-image", os.Getenv("RAFTSMAN_MEMBER_IMAGE"),
		"default member image for RaftClusters that do not specify one (RAFTSMAN_MEMBER_IMAGE)")
	f.StringSliceVar(&o.PullSecrets, "member-image-pull-secrets", nil,
		"comma-separated image pull Secrets for RaftClusters that do not specify any; "+
			"the Secrets must exist in the RaftCluster's namespace")
	input.AllowEmpty(f, "member-image-pull-secrets") // the chart passes it if a Secret in its values has no name
	f.BoolVar(&o.LeaderElect, "leader-elect", false,
		"enable leader election, so that only one operator replica is active")
	f.StringVar(&o.LeaseName, "lease-name", "raftsman-operator", "name of the Lease for leader election")
	f.StringVar(&o.Namespace, "namespace", os.Getenv("POD_NAMESPACE"),
		"operator namespace, which holds the Lease and the CAs of all RaftClusters (POD_NAMESPACE)")
	f.Func("common-metadata",
		"labels and annotations of the CAs and ClusterTrustBundles, and labels of the Lease, as a `json` object",
		func(text string) error { return json.Unmarshal([]byte(text), &o.CommonMetadata) })
	f.StringVar(&o.HealthAddress, "health-address", ":8081", "listen address for /healthz and /readyz; 0 disables them")
	f.StringVar(&o.MetricsAddress, "metrics-address", ":8080", "listen address for /metrics; 0 disables it")
	f.BoolVar(&o.MetricsSecurity.Insecure, "metrics-insecure", false,
		"serve /metrics without TLS or authentication; by default, clients need TLS and permission to get /metrics")
	f.StringVar(&o.MetricsSecurity.CertDir, "metrics-cert-dir", "",
		"directory containing tls.crt and tls.key for /metrics (default: a self-signed certificate)")
	f.StringSliceVar(&o.WatchNamespaces, "watch-namespaces", nil, "comma-separated namespaces to watch (default: all)")
	f.BoolVar(&o.Signer, "signer", true,
		"sign Pod certificates if Kubernetes supports them and the operator has permission; otherwise, "+
			"the certificates for spec.access are written to Secrets")
	f.IntVar(&o.Concurrency, "concurrency", 4, "number of RaftClusters to reconcile concurrently")
	f.Var(input.Duration(&o.Poll, 10*time.Second), "poll-interval",
		"interval between status requests to the members while no operation is in progress")
	f.BoolVar(&o.NetworkPolicies, "network-policies", false,
		"create a NetworkPolicy for each RaftCluster; the policy blocks an operator that runs outside Kubernetes "+
			"or on the host network")
	f.BoolVar(&o.PodMonitors, "pod-monitors", false,
		"create a Prometheus Operator PodMonitor for each RaftCluster")
	f.StringToStringVar(&o.Scraping.Labels, "pod-monitor-labels", nil,
		"additional PodMonitor labels, as KEY=VALUE")
	f.Var(input.Duration(&o.Scraping.Interval, 0), "pod-monitor-interval",
		"PodMonitor scrape interval; 0 uses the Prometheus default")
	f.Var(&o.Scraping.Relabelings, "pod-monitor-relabelings", "additional PodMonitor relabelings, as a JSON list")
}

func runOperator(ctx context.Context, o controllers.Options) error {
	if err := o.Validate(); err != nil {
		return err
	}

	rest, err := config.GetConfig()
	if err != nil {
		return fmt.Errorf(
			"cannot find the API server: not running in a Pod and no kubeconfig found: set KUBECONFIG (%w)", err)
	}

	o.ReadNodes = len(o.WatchNamespaces) == 0 // an operator restricted to some namespaces has no ClusterRole

	logf.SetLogger(o.Log)
	klog.SetLogger(o.Log)
	m, err := controllers.NewManager(rest, o)
	if err != nil {
		return err
	}

	o.Log.Info("starting the operator",
		"version", release.Version, "namespaces", o.WatchNamespaces, "image", o.MemberImage)
	if err := m.Start(ctx); err != nil {
		return fmt.Errorf("run the operator: %w", err)
	}
	return nil
}
