package logging

import (
	"log/slog"
	"time"

	"github.com/go-logr/logr"
)

// Warn logs a message at log/slog's WARN level.
func Warn(log logr.Logger, message string, keysAndValues ...any) {
	slog.New(logr.ToSlogHandler(log)).Warn(message, keysAndValues...)
}

// reminderInterval is the interval at which the warning about a persistent fault is repeated.
const reminderInterval = 30 * time.Second

// Fault logs a condition that is checked periodically. It logs a warning when the fault begins, a reminder every 30 s,
// and an info line when the fault ends. The zero value is ready to use. A Fault is not safe for concurrent use.
type Fault struct {
	message string // the last warning; empty while there is no fault
	began   time.Time
	warned  time.Time
}

// Report records that the fault is present. If message differs from the previous message, it is logged immediately.
func (f *Fault) Report(log logr.Logger, message string, keysAndValues ...any) {
	switch {
	case f.message == "":
		f.began = time.Now()
	case message == f.message && time.Since(f.warned) < reminderInterval:
		return
	default:
		keysAndValues = append(keysAndValues, "duration", f.duration())
	}

	f.message = message
	f.warned = time.Now()
	Warn(log, message, keysAndValues...)
}

// Clear records that the fault has ended. It logs the message only if the fault was present.
func (f *Fault) Clear(log logr.Logger, message string, keysAndValues ...any) {
	if f.message != "" {
		f.message = ""
		log.Info(message, append(keysAndValues, "duration", f.duration())...)
	}
}

func (f *Fault) duration() string { return time.Since(f.began).Round(time.Second).String() }
