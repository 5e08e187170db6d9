package observe

import (
	"cmp"
	"context"
	"regexp"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

const (
	// progressInterval is the shortest time between two reads of a Job's log, and therefore between two status writes
	// that only report progress.
	progressInterval = 10 * time.Second
	// tailLines and tailBytes limit how much of the log is read.
	tailLines = 20
	tailBytes = 64 << 10
	// maxProgress is the maximum length, in bytes, of a progress message in a condition.
	maxProgress = 600
)

// JobProgress reads the progress of running Jobs from the logs of their Pods, which works with the image of every
// release. It is safe for concurrent use.
type JobProgress struct {
	Pods typedcore.PodsGetter

	// last holds a progressReading for each RaftCluster whose Job is running.
	last sync.Map
}

type progressReading struct {
	pod     string
	message string
	at      time.Time
}

// Fill sets the Progress of the cluster's Job j, which may be nil. A restore must not depend on its log, so an error
// only leaves the previous message in place.
func (p *JobProgress) Fill(ctx context.Context, cluster types.NamespacedName, j *model.Job) {
	if j == nil || !j.Running {
		p.Forget(cluster)
		return
	}

	stored, _ := p.last.Load(cluster)
	last, _ := stored.(progressReading)
	if last.pod != j.Pod {
		last = progressReading{pod: j.Pod}
	}

	if time.Since(last.at) >= progressInterval {
		last.message = cmp.Or(p.read(ctx, cluster.Namespace, j.Pod), last.message)
		last.at = time.Now()
		p.last.Store(cluster, last)
	}
	j.Progress = last.message
}

// Forget drops the progress of a deleted RaftCluster.
func (p *JobProgress) Forget(cluster types.NamespacedName) { p.last.Delete(cluster) }

// read returns the latest progress message in the Pod's log, or "".
func (p *JobProgress) read(ctx context.Context, namespace, pod string) string {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	log, err := p.Pods.Pods(namespace).GetLogs(pod, &corev1.PodLogOptions{
		Container:  api.JobContainer,
		TailLines:  new(int64(tailLines)),
		LimitBytes: new(int64(tailBytes)),
	}).DoRaw(ctx)
	if err != nil {
		logr.FromContextOrDiscard(ctx).V(1).Info("cannot read the progress of a Job", "pod", pod, "cause", err.Error())
		return ""
	}
	return latestProgress(string(log))
}

var (
	// ownMessage matches a complete line that raftsman has printed, which begins with a lowercase word. The debug
	// output that a variable such as GODEBUG enables in a library begins with a time, or is indented. That output may
	// contain credentials, and more people can read the status than the log.
	ownMessage = regexp.MustCompile(`^[a-z]+:? .*\n`)
	// urlSecrets matches the parts of a URL that may hold credentials, in case a message quotes a library's error.
	urlSecrets = regexp.MustCompile(`(://)[^/\s]*@|\?[^\s"]*=[^\s"]*`)
)

// latestProgress returns the last of raftsman's own lines in log, in a form that is safe to show in the status.
func latestProgress(log string) (message string) {
	for line := range strings.Lines(log) {
		if ownMessage.MatchString(line) {
			message = line
		}
	}
	message = urlSecrets.ReplaceAllString(strings.TrimSpace(message), "$1")

	// A message may quote the name of an object in the bucket, and kubectl prints the status to a terminal.
	printable := func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}
	return Truncate(strings.Map(printable, message), maxProgress)
}
