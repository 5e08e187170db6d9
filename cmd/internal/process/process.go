// Package process contains the process setup that members and the operator share: logging, the memory limit and
// shutdown signals.
package process

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/go-logr/logr"

	"raftsman.dev/node/config/memorylimit"
)

// LogLevelUsage is the help text of the --log-level flag.
const LogLevelUsage = "minimum log level: debug, info, warn or error; panic and fatal are treated as error"

// NewLog returns a logger that writes one JSON object per line to standard error. It accepts the levels of etcd, in
// upper or lower case, and fails for any other.
func NewLog(level string) (logr.Logger, error) {
	levels := map[string]slog.Level{
		"debug":   slog.Level(-1),
		"info":    slog.LevelInfo,
		"warn":    slog.LevelWarn,
		"warning": slog.LevelWarn,
		"error":   slog.LevelError,
		"dpanic":  slog.LevelError,
		"panic":   slog.LevelError,
		"fatal":   slog.LevelError,
	}
	at, ok := levels[strings.ToLower(level)]
	if !ok {
		return logr.Logger{}, fmt.Errorf("--log-level is %q: it must be debug, info, warn, error, panic or fatal",
			level)
	}
	return logr.FromSlogHandler(slog.NewJSONHandler(os.Stderr, &slog.HandlerOptions{Level: at})), nil
}

// LimitMemory sets the Go runtime's memory limit for this process, and turns transparent huge pages off. It returns the
// available memory, from which the caller derives buffer and cache sizes. It fails if the limit cannot be read.
func LimitMemory(log logr.Logger) (memorylimit.Limit, error) {
	limit, err := memorylimit.Measure()
	if err != nil {
		return limit, err
	}

	if limit.CgroupErr != nil {
		slog.New(logr.ToSlogHandler(log)).Warn(
			"cannot read the memory limit of the control group: if this process has a limit, set GOMEMLIMIT",
			"error", limit.CgroupErr.Error())
	}

	limit.Apply()
	disableHugePages()
	log.Info("sized the caches and buffers, and set Go's memory limit",
		"sizedFor", limit.Memory, "from", limit.Source, "goLimit", limit.GoLimit)
	return limit, nil
}

// UntilSignal returns a copy of ctx that is canceled when the process receives SIGINT, SIGTERM, SIGHUP or one of the
// additional signals.
func UntilSignal(ctx context.Context, further ...os.Signal) (context.Context, context.CancelFunc) {
	signals := append([]os.Signal{os.Interrupt, syscall.SIGTERM}, further...)
	if !signal.Ignored(syscall.SIGHUP) { // under nohup, SIGHUP must stay ignored
		signals = append(signals, syscall.SIGHUP)
	}
	return signal.NotifyContext(ctx, signals...)
}
