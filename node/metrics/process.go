package metrics

import "github.com/prometheus/procfs"

// RegisterFileDescriptors registers etcd's aliases for process_open_fds and process_max_fds. They have no value on
// systems without /proc.
func (r *Registry) RegisterFileDescriptors() {
	gauge := func(name, help string, read func(procfs.Proc) (float64, error)) {
		r.Register(Metric{Name: name, Type: TypeGauge, Help: help}, func(s Series) {
			self, err := procfs.Self()
			if err != nil {
				return
			}
			if value, err := read(self); err == nil {
				s.Value(value)
			}
		})
	}

	gauge("os_fd_used",
		"File descriptors that the process has open.",
		func(p procfs.Proc) (float64, error) {
			used, err := p.FileDescriptorsLen()
			return float64(used), err
		})
	gauge("os_fd_limit",
		"File descriptors that the process may have open.",
		func(p procfs.Proc) (float64, error) {
			limits, err := p.Limits()
			return float64(limits.OpenFiles), err
		})
}
