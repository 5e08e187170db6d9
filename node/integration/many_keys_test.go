package integration

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-logr/logr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/config"
	"raftsman.dev/node/config/memorylimit"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/kv"
)

var keyCounts = flag.String("keys", "500000", "numbers of keys for BenchmarkManyKeys, separated by commas")

// BenchmarkManyKeys shows whether the costs of a member with 512 MiB of memory grow faster than its number of keys.
// `make bench SUITE=keys` runs it. For each number of keys it reports:
//
//	ready-ms        the time from the start of the member until it is ready
//	first-page-ms   the time that it then needs to return the first 500 keys and the count of all keys
//	*-cpu-µs/key    the CPU time of a backup (member and client together), and of its restore
//	*-peak-MiB      the peak resident memory of the process during the backup or restore
//
// The member has the buffer sizes and the Go memory limit of a container with 512 MiB. The page cache is not limited.
func BenchmarkManyKeys(b *testing.B) {
	memory := memorylimit.InControlGroup(512 << 20)
	previous := debug.SetMemoryLimit(memory.GoLimit)
	defer debug.SetMemoryLimit(previous)

	for text := range strings.SplitSeq(*keyCounts, ",") {
		keys, err := strconv.Atoi(text)
		nodetest.NoError(b, err)

		b.Run(text, func(b *testing.B) {
			for b.Loop() {
				measureManyKeys(b, config.SizesWithin(memory), keys)
			}
			b.ReportMetric(0, "ns/op") // hides the total, which includes filling the store
		})
	}
}

func measureManyKeys(b *testing.B, sizes config.Sizes, keys int) {
	ok := nodetest.Expect(b, nil)
	cluster := nodetest.NewCluster(b)
	cfg := cluster.NewConfig("a")
	cfg.Sizes = sizes
	cfg.Log = logr.Discard()
	ok(newcluster.Import(nodetest.RestoreTarget(cfg), func(in *newcluster.Importer) error {
		if err := in.Load(scatteredKeys(keys)); err != nil {
			return err
		}
		return in.Finish(kv.Completion{Auth: in.Store.Auth()})
	}))

	reportDuration(b, "ready", func() {
		cluster.Start(cfg)
		cluster.AwaitReady("a")
	})
	reportDuration(b, "first-page", func() {
		request := &pb.RangeRequest{Key: []byte("/services/"), RangeEnd: []byte("/services0"), Limit: 500}
		page, err := cluster.KV("a").Range(b.Context(), request)
		if err != nil || page.GetCount() != int64(keys) {
			b.Fatalf("Count of the first page = %d (error %v), want %d", page.GetCount(), err, keys)
		}
	})

	repository := nodetest.NewRepository(b)
	reportCost(b, "backup", keys, func() {
		source := cluster.BackupSource()
		source.BytesPerSecond = 0
		ok(backup.Create(b.Context(), repository.Repository, backup.Request{Name: "all", Source: source}))
	})
	cluster.Stop("a")
	nodetest.NoError(b, os.RemoveAll(cfg.DataDir))

	reportCost(b, "restore", keys, func() {
		ok(restore.Run(b.Context(), repository.Repository, restore.Request{Target: nodetest.RestoreTarget(cfg)}))
	})
}

// scatteredKeys returns keys whose order is unrelated to their revisions, with random values of 100 bytes.
func scatteredKeys(keys int) kv.Contents {
	versions := func(yield func(kv.KeyValue, error) bool) {
		random := rand.NewChaCha8([32]byte{})
		for i := range keys {
			version := kv.KeyValue{
				Key:            fmt.Appendf(nil, "/services/%016x", random.Uint64()),
				Value:          make([]byte, 100),
				CreateRevision: kv.Revision(i + 2),
				ModRevision:    kv.Revision(i + 2),
				Version:        1,
			}
			_, _ = random.Read(version.Value) // it never fails
			if !yield(version, nil) {
				return
			}
		}
	}
	return kv.Contents{Revision: kv.Revision(keys + 1), Versions: versions}
}

func reportDuration(b *testing.B, name string, run func()) {
	began := time.Now()
	run()
	b.ReportMetric(time.Since(began).Seconds()*1000, name+"-ms")
}

// reportCost reports the CPU time and the peak memory of the process during run.
func reportCost(b *testing.B, name string, keys int, run func()) {
	const resetPeak = "5" // see proc_pid_clear_refs(5)
	debug.FreeOSMemory()
	nodetest.NoError(b, os.WriteFile("/proc/self/clear_refs", []byte(resetPeak), 0))

	before := cpuTime(b)
	run()
	b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/float64(keys), name+"-cpu-µs/key")

	status, err := os.ReadFile("/proc/self/status")
	nodetest.NoError(b, err)
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var peakKiB float64
	nodetest.Expect(b, nil)(fmt.Sscan(peak, &peakKiB))
	b.ReportMetric(peakKiB/1024, name+"-peak-MiB")
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	nodetest.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
