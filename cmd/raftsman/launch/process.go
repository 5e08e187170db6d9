package launch

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// PortsPerMember is the offset between the ports of consecutive members.
const PortsPerMember = 10

// Member holds one member's name, file paths and addresses (host:port).
type Member struct {
	Name string
	Dir  string
	Log  string

	Client  string
	Peer    string
	Metrics string
	Admin   string

	// ClientTLS and PeerTLS select https for the client URL, and for the peer and admin URLs. The caller must add the
	// flags for the certificates.
	ClientTLS bool
	PeerTLS   bool
}

func url(tls bool, address string) string {
	if tls {
		return "https://" + address
	}
	return "http://" + address
}

// Layout returns n members whose files are in dir and whose ports start at base.
func Layout(dir string, base, n int) []Member {
	all := make([]Member, n)
	for i := range all {
		at := func(offset int) string { return fmt.Sprintf("127.0.0.1:%d", base+PortsPerMember*i+offset) }
		name := fmt.Sprintf("m%d", i)
		all[i] = Member{
			Name:    name,
			Dir:     filepath.Join(dir, name),
			Log:     filepath.Join(dir, name+".log"),
			Client:  at(0),
			Peer:    at(1),
			Metrics: at(2),
			Admin:   at(3),
		}
	}
	return all
}

// Args returns the raftsman arguments that run m as a member of group. m is added to group if it is not in it.
func (m Member) Args(group []Member) []string {
	if !slices.ContainsFunc(group, func(p Member) bool { return p.Name == m.Name }) {
		group = append(slices.Clone(group), m)
	}

	var peers []string
	for _, p := range group {
		peers = append(peers, p.Name+"="+url(m.PeerTLS, p.Peer))
	}
	return []string{
		"node",
		"--name=" + m.Name,
		"--data-dir=" + m.Dir,
		"--listen-client-urls=" + url(m.ClientTLS, m.Client),
		"--listen-peer-urls=" + url(m.PeerTLS, m.Peer),
		"--listen-metrics-urls=http://" + m.Metrics,
		"--listen-admin-urls=" + url(m.PeerTLS, m.Admin),
		"--initial-cluster=" + strings.Join(peers, ","),
	}
}

// Tail returns up to the given number of bytes from the end of the member's log, or the error that prevents reading it.
func (m Member) Tail(bytes int) string {
	b, err := os.ReadFile(m.Log)
	if err != nil {
		return err.Error()
	}
	return string(b[max(0, len(b)-bytes):])
}

// Process is a child process created by Start.
type Process struct {
	Pid   int
	os    *os.Process
	ended chan struct{}
	state *os.ProcessState // the exit status; valid once ended is closed
}

// Start starts a command, and appends its output to the file log. On Linux, the child is terminated when the calling
// thread exits, so it does not outlive this process. Start fails if it cannot open the log or execute the program.
//
// The child does not inherit ETCD_* environment variables, because they would configure it as some other member on this
// machine.
func Start(log string, command ...string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close()

	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "ETCD_") })
	cmd.Stdout = out
	cmd.Stderr = out
	cmd.SysProcAttr = attributes()
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", command[0], err)
	}

	p := &Process{Pid: cmd.Process.Pid, os: cmd.Process, ended: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // ProcessState contains the result
		p.state = cmd.ProcessState
		close(p.ended)
	}()

	return p, nil
}

// Signal sends a signal to the process. It is not an error if the process has already exited.
func (p *Process) Signal(s os.Signal) error {
	if err := p.os.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal %v to process %d: %w", s, p.Pid, err)
	}
	return nil
}

// Ended returns a channel that is closed when the process has exited.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// State describes how the process exited. done is false while the process is running.
func (p *Process) State() (state string, done bool) {
	select {
	case <-p.ended:
		return p.state.String(), true
	default:
		return "", false
	}
}

// Succeeded waits for the process to exit, and reports whether it exited successfully.
func (p *Process) Succeeded() bool {
	<-p.ended
	return p.state.Success()
}

// Killed waits for the process to exit, and reports whether it was terminated by SIGKILL.
func (p *Process) Killed() bool {
	<-p.ended
	status, ok := p.state.Sys().(syscall.WaitStatus)
	return ok && status.Signal() == syscall.SIGKILL
}

// Stop interrupts all the processes, and kills those that have not exited within the timeout. It returns an error if a
// signal could not be sent.
func Stop(timeout time.Duration, all ...*Process) error {
	var errs []error
	for _, p := range all {
		errs = append(errs, p.Signal(os.Interrupt))
	}

	expired := time.After(timeout)
	for _, p := range all {
		select {
		case <-p.ended:
		case <-expired:
			for _, late := range all {
				errs = append(errs, late.Signal(os.Kill))
			}
			<-p.ended
			expired = nil
		}
	}

	return errors.Join(errs...)
}
