package logging

import "github.com/go-logr/logr"

// Audit returns a logger that writes its info lines at every log level, so that a quieter log does not lose the record
// of who did what. Debug lines still depend on the level.
func Audit(log logr.Logger) logr.Logger {
	if log.GetSink() == nil {
		return log
	}
	return log.WithSink(auditSink{log.GetSink()})
}

// auditSink relies on logr checking the level only through Enabled. A sink's Info method writes unconditionally.
type auditSink struct{ logr.LogSink }

func (s auditSink) Enabled(level int) bool { return level == 0 || s.LogSink.Enabled(level) }

func (s auditSink) WithValues(keysAndValues ...any) logr.LogSink {
	return auditSink{s.LogSink.WithValues(keysAndValues...)}
}

func (s auditSink) WithName(name string) logr.LogSink { return auditSink{s.LogSink.WithName(name)} }
