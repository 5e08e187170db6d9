//go:build linux

// Package process starts the programs of a development cluster and finds them again later. Each program runs in its own
// session and has its own log file. Its record holds the PID, the start time and the boot ID of the machine, because
// the system may reuse a PID for another process.
package process

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"raftsman.dev/hack/devcluster/internal/retry"
)

// Record identifies the process of a program.
type Record struct {
	Name  string `json:"name"`
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // clock ticks after boot, as in /proc/PID/stat
	Boot  string `json:"boot"`
}

// Store is a directory of records and a directory of logs.
type Store struct {
	Records string
	Logs    string
	started []*Process // by this process, without those that were forgotten
}

// Process is a running program that this process has started.
type Process struct {
	Record
	Log  string
	done chan struct{}
	err  error
}

// Log returns the path of the log file of the program name.
func (s *Store) Log(name string) string { return filepath.Join(s.Logs, name+".log") }

// Start starts cmd as the program name, in its own session. Its environment is PATH, HOME and cmd.Env.
func (s *Store) Start(name string, cmd *exec.Cmd) (*Process, error) {
	log, err := os.OpenFile(s.Log(name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	defer log.Close()

	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=/root"}, cmd.Env...)
	cmd.Dir = "/"
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.SysProcAttr.Setsid = true
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}

	p := &Process{Log: log.Name(), done: make(chan struct{})}
	p.Record, err = Look(name, cmd.Process.Pid)
	if err == nil {
		err = s.save(p.Record)
	}
	if err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return nil, fmt.Errorf("record %s: %w", name, err)
	}

	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	s.started = append(s.started, p)
	return p, nil
}

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Failure returns an error if a process that this process has started has ended, with its exit status and the end of
// its log.
func (s *Store) Failure() error {
	for _, p := range s.started {
		select {
		case <-p.done:
			how := "exit status 0"
			if p.err != nil {
				how = p.err.Error()
			}
			return fmt.Errorf("%s ended with %s; %s", p.Name, how, Tail(p.Log))
		default:
		}
	}
	return nil
}

// Tail returns the path of a log file and its last lines as text for an error.
func Tail(path string) string {
	const lines, size = 15, 16 << 10
	data, err := os.ReadFile(path)
	if err != nil {
		return fmt.Sprintf("its log cannot be read: %v", err)
	}
	data = bytes.TrimSpace(data[max(0, len(data)-size):])
	rows := strings.Split(string(data), "\n")
	rows = rows[max(0, len(rows)-lines):]
	return fmt.Sprintf("the end of its log %s:\n    %s", path, strings.Join(rows, "\n    "))
}

// Look returns the record for the running process pid.
func Look(name string, pid int) (Record, error) {
	r, _, err := look(name, pid)
	return r, err
}

// look returns the record and the state letter of a process.
func look(name string, pid int) (r Record, state string, err error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return r, "", err
	}

	data, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return r, "", err
	}

	// The second field is the name of the program in parentheses. The name can contain spaces and parentheses.
	fields := strings.Fields(string(data[bytes.LastIndexByte(data, ')')+1:]))
	const stateField, startField = 0, 19 // the fields 3 and 22 of proc_pid_stat(5)
	if len(fields) <= startField {
		return r, "", fmt.Errorf("/proc/%d/stat has only %d fields", pid, len(fields))
	}

	start, err := strconv.ParseUint(fields[startField], 10, 64)
	return Record{Name: name, PID: pid, Start: start, Boot: strings.TrimSpace(string(boot))}, fields[stateField], err
}

// present reports whether the PID is still in use by the recorded process, and whether that is alive. A zombie is not.
func (r Record) present() (present, alive bool) {
	now, state, err := look(r.Name, r.PID)
	present = err == nil && now == r
	return present, present && state != "Z" && state != "X"
}

// Alive reports whether the recorded process still runs. A zombie counts as ended.
func (r Record) Alive() bool {
	_, alive := r.present()
	return alive
}

// Signal sends a signal to the recorded process. If that has ended, it returns os.ErrProcessDone, even if its PID is in
// use again.
func (r Record) Signal(sig syscall.Signal) error {
	if !r.Alive() {
		return os.ErrProcessDone
	}
	return syscall.Kill(r.PID, sig)
}

// AwaitEnd waits up to 10 seconds until all recorded processes have ended and process 1 has reaped the orphans. It is
// no error if some are still zombies then.
func AwaitEnd(ctx context.Context, records []Record) error {
	const poll, timeout = 20 * time.Millisecond, 10 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for _, r := range records {
		err := retry.Until(ctx, poll, func() error {
			if present, _ := r.present(); present {
				return fmt.Errorf("%s (process %d) has not ended", r.Name, r.PID)
			}
			return nil
		})
		if err != nil && r.Alive() {
			return err
		}
	}

	return nil
}

func (s *Store) save(r Record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.Records, r.Name+".json"), data, 0o644)
}

// All returns all records, or none if the directory does not exist. A truncated record is skipped: only a power failure
// truncates one, and that has ended the process too.
func (s *Store) All() ([]Record, error) {
	entries, err := os.ReadDir(s.Records)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var all []Record
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(s.Records, e.Name()))
		if err != nil {
			return nil, err
		}
		var r Record
		if json.Unmarshal(data, &r) == nil && r.PID > 0 {
			all = append(all, r)
		}
	}

	return all, nil
}

// Get returns one record.
func (s *Store) Get(name string) (Record, error) {
	var r Record
	data, err := os.ReadFile(filepath.Join(s.Records, name+".json"))
	if err != nil {
		return r, fmt.Errorf("no record of process %s: %w", name, err)
	}
	return r, json.Unmarshal(data, &r)
}

// Forget removes a record, if there is one. The end of that process is then no failure.
func (s *Store) Forget(name string) error {
	s.started = slices.DeleteFunc(s.started, func(p *Process) bool { return p.Name == name })
	return os.RemoveAll(filepath.Join(s.Records, name+".json"))
}
