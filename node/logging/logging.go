package logging

import (
	"log/slog"
	"time"

	"github.com/go-logr/logr"
)

// Warn logs a message at the level WARN of log/slog.
func Warn(log logr.Logger, message string, keysAndValues ...any) {
	slog.New(logr.ToSlogHandler(log)).Warn(message, keysAndValues...)
}

// reminderInterval is the time between the warnings about one fault.
const reminderInterval = 30 * time.Second

// Fault logs a condition that is checked periodically: a warning when it begins, a reminder every 30 s, and a line
// when it ends. The zero value is a fault that is absent. It is not safe for concurrent use.
type Fault struct {
	message string // of the last warning; empty while the fault is absent
	began   time.Time
	warned  time.Time
}

// Report records that the fault is present. A message that differs from the last one is logged at once.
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

// Clear records that the fault is absent. It logs the message only if the fault was present.
func (f *Fault) Clear(log logr.Logger, message string, keysAndValues ...any) {
	if f.message != "" {
		f.message = ""
		log.Info(message, append(keysAndValues, "duration", f.duration())...)
	}
}

func (f *Fault) duration() string { return time.Since(f.began).Round(time.Second).String() }
