package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/client/config"
	logf "sigs.k8s.io/controller-runtime/pkg/log"

	"raftsman.dev/controllers"
	"raftsman.dev/node/replication/wait"
)

// newOperatorCommand is `raftsman operator`: it manages RaftClusters until the process receives a signal to stop.
func newOperatorCommand() *cobra.Command {
	o := controllers.Options{}
	level := "info"

	cmd := &cobra.Command{
		Use:   "operator",
		Short: "Manage the RaftClusters of a Kubernetes cluster",
		Args:  noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log, err := newLog(level)
			if err != nil {
				return err
			}
			o.Log = log

			limit, err := limitMemory(log)
			if err != nil {
				return err
			}
			o.Memory = limit.Memory

			ctx, stop := untilSignal(cmd)
			defer stop()
			return runOperator(ctx, o)
		},
	}

	registerOperatorFlags(cmd, &o)
	cmd.Flags().StringVar(&level, "log-level", level, logLevelUsage)
	cmd.AddCommand(newProbeCommand())
	return cmd
}

func registerOperatorFlags(cmd *cobra.Command, o *controllers.Options) {
	f := cmd.Flags()
	f.StringVar(&o.MemberImage, "member-image", os.Getenv("RAFTSMAN_MEMBER_IMAGE"),
		"image of the members if their RaftCluster sets none (RAFTSMAN_MEMBER_IMAGE)")
	f.StringSliceVar(&o.PullSecrets, "member-image-pull-secrets", nil,
		"comma-separated names of the Secrets for pulling the members' image if their RaftCluster sets none; they "+
			"must exist in its namespace")
	f.BoolVar(&o.LeaderElect, "leader-elect", false, "elect a leader, so that only one of several operators is active")
	f.StringVar(&o.LeaseName, "lease-name", "raftsman-operator", "name of the Lease for leader election")
	f.StringVar(&o.Namespace, "namespace", os.Getenv("POD_NAMESPACE"),
		"the operator's own namespace, for the Lease and the CAs of all RaftClusters (POD_NAMESPACE)")
	f.Func("common-metadata",
		"labels and annotations of the CAs and ClusterTrustBundles, and labels of the Lease, as a `json` object",
		func(text string) error { return json.Unmarshal([]byte(text), &o.CommonMetadata) })
	f.StringVar(&o.HealthAddress, "health-address", ":8081", "address of /healthz and /readyz; 0 disables them")
	f.StringVar(&o.MetricsAddress, "metrics-address", ":8080", "address of /metrics; 0 disables it")
	f.BoolVar(&o.MetricsSecurity.Insecure, "metrics-insecure", false,
		"serve /metrics in plain text to every client, instead of over TLS to users who may get /metrics")
	f.StringVar(&o.MetricsSecurity.CertDir, "metrics-cert-dir", "",
		"directory with tls.crt and tls.key for /metrics; empty for a self-signed certificate")
	f.StringSliceVar(&o.WatchNamespaces, "watch-namespaces", nil, "comma-separated namespaces to watch; empty for all")
	f.BoolVar(&o.Signer, "signer", true,
		"sign the certificates of Pods if Kubernetes and the operator's permissions allow it; otherwise write "+
			"Secrets for spec.access")
	f.IntVar(&o.Concurrency, "concurrency", 4,
		"number of RaftClusters of one namespace that are reconciled at the same time; without --watch-namespaces, "+
			"all namespaces together get one more")
	f.DurationVar(&o.Poll, "poll-interval", 10*time.Second,
		"interval between status requests to the members while no operation is in progress")
	f.BoolVar(&o.NetworkPolicies, "network-policies", false,
		"create a NetworkPolicy for each RaftCluster; it locks out an operator that runs outside Kubernetes or on "+
			"the host network")
	f.BoolVar(&o.PodMonitors, "pod-monitors", false,
		"create a PodMonitor of the Prometheus operator for each RaftCluster")
	f.StringToStringVar(&o.Scraping.Labels, "pod-monitor-labels", nil,
		"further labels of the PodMonitors, as KEY=VALUE")
	f.DurationVar(&o.Scraping.Interval, "pod-monitor-interval", 0,
		"scrape interval of the PodMonitors; 0 for the default of the Prometheus")
	f.Var(&o.Scraping.Relabelings, "pod-monitor-relabelings", "further relabelings of the PodMonitors, as a JSON list")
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

	o.ReadNodes = len(o.WatchNamespaces) == 0 // otherwise the operator has no ClusterRole

	logf.SetLogger(o.Log)
	klog.SetLogger(o.Log)
	m, err := controllers.NewManager(rest, o)
	if err != nil {
		return err
	}

	o.Log.Info("starting the operator", "version", version, "namespaces", o.WatchNamespaces, "image", o.MemberImage)
	if err := m.Start(ctx); err != nil {
		return fmt.Errorf("run the operator: %w", err)
	}
	return nil
}

// newProbeCommand is `raftsman operator probe URL`. The test of the chart uses it, because the image has no shell.
func newProbeCommand() *cobra.Command {
	timeout := 10 * time.Second
	cmd := &cobra.Command{
		Use:   "probe URL",
		Short: "Request a URL until it returns 200, or fail after a timeout",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			return probe(ctx, args[0])
		},
	}

	cmd.Flags().DurationVar(&timeout, "timeout", timeout, "how long to retry")
	return cmd
}

// probe requests a URL until it returns 200. When ctx ends, it returns the error of the last attempt.
func probe(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return fmt.Errorf("%s is not a URL: %w", url, err)
	}

	attempt := func() error {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()

		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s returned %s", url, response.Status)
		}
		return nil
	}

	for {
		err := attempt()
		if err == nil || wait.Sleep(ctx, 500*time.Millisecond) != nil {
			return err
		}
	}
}
