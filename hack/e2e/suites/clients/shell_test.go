package clients

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// shell runs each etcdctl command on etcd and on Raftsman at the same time, and compares the outputs after a normaliser
// has replaced the values that always differ.
//
// A command is the arguments of etcdctl, as sh reads them. It goes to member 0, the first leader, unless it has
// --endpoints. $ALL, $EP0, $EP1 and $EP2 are the client addresses, and $ID0, $ID1 and $ID2 the IDs of the members.
type shell struct {
	t        *testing.T
	etcdctl  string
	targets  []*target // etcd first
	commands int       // how many it has started
}

// target is one of the two systems, with its own values of the variables.
type target struct {
	system    string
	variables map[string]string
	normal    *normaliser
}

// newShell starts a group of each system.
func newShell(t *testing.T, p programs) *shell {
	s := &shell{t: t, etcdctl: p.path("etcdctl")}
	for _, g := range both(t, p) {
		variables := map[string]string{"ALL": strings.Join(addresses(g.members), ",")}
		for i, m := range g.members {
			variables[fmt.Sprint("EP", i)] = m.Client
			variables[fmt.Sprint("ID", i)] = fmt.Sprintf("%x", m.id)
		}
		s.targets = append(s.targets, &target{system: g.system, variables: variables, normal: newNormaliser(g)})
	}
	return s
}

// ok runs a command that must succeed, with the given lines on its standard input.
func (s *shell) ok(line string, input ...string) {
	s.t.Helper()
	s.run(line, input, succeeds).compare(nil)
}

// fails runs a command that must fail, with the given lines on its standard input.
func (s *shell) fails(line string, input ...string) {
	s.t.Helper()
	s.run(line, input, fails).compare(nil)
}

// unordered runs a command that must succeed, and ignores the order of the lines in its output.
func (s *shell) unordered(line string) {
	s.t.Helper()
	s.run(line, nil, succeeds).compare(func(output string) string {
		return strings.Join(slices.Sorted(strings.SplitSeq(output, "\n")), "\n")
	})
}

// define runs a command that must succeed, and sets a variable to the first group of a pattern in its output.
func (s *shell) define(name, line, pattern string) {
	s.t.Helper()
	c := s.run(line, nil, succeeds)
	c.define(name, pattern)
	c.compare(nil)
}

// until runs a command that does not end by itself, and interrupts it once it has printed the texts in this order.
func (s *shell) until(line string, texts ...string) {
	s.t.Helper()
	c := s.start(line)
	c.await(texts...)
	c.interrupt()
}

// differs runs a command that must succeed, and for which Raftsman prints the given lines, unlike etcd. A section of
// differences.md must describe that.
func (s *shell) differs(section, line string, want ...string) {
	s.t.Helper()
	page, err := os.ReadFile("../../../../docs/reference/differences.md")
	if err != nil || !strings.Contains(string(page), "\n### "+section+"\n") {
		s.t.Errorf("found no section %q in docs/reference/differences.md: %v", section, err)
	}

	theirs, ours := s.run(line, nil, succeeds).outputs()
	if theirs == ours {
		s.t.Errorf("%s: both outputs are equal: remove the difference %s:\n%s", line, section, ours)
	}
	if diff := cmp.Diff(strings.Join(want, "\n")+"\n", ours); diff != "" {
		s.t.Errorf("%s: - expected output of Raftsman, + actual output\n%s", line, diff)
	}
}

// exit is how a command ends.
type exit string

const (
	succeeds exit = "succeeds"
	fails    exit = "fails"
)

// run runs a command to its end, and checks how it ends on each system.
func (s *shell) run(line string, input []string, want exit) *command {
	s.t.Helper()
	c := s.start(line)
	c.send(input...)
	for _, p := range c.processes {
		_ = p.stdin.Close()
	}

	for _, p := range c.processes {
		if got := c.wait(p); got != want {
			s.t.Errorf("%s: the command %s on %s, but the test expects that it %s:\n%s",
				line, got, p.system, want, p.output)
		}
	}
	return c
}

// command is a command that runs on both systems.
type command struct {
	t         *testing.T
	ctx       context.Context // kills the processes after waitLimit, which ends all reads of their output
	line      string
	processes []*etcdctlProcess // etcd first
}

// etcdctlProcess is a command on one system.
type etcdctlProcess struct {
	*target
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stdout *bufio.Reader // with standard error
	output []byte        // read so far
}

// start starts a command on both systems.
func (s *shell) start(line string) *command {
	s.t.Helper()
	s.commands++
	ctx, cancel := context.WithTimeout(s.t.Context(), waitLimit)
	s.t.Cleanup(cancel)

	// With exec, signals reach etcdctl instead of sh.
	script := `exec "$0" `
	if !strings.Contains(line, "--endpoints") {
		script += "--endpoints=$EP0 "
	}

	c := &command{t: s.t, ctx: ctx, line: line}
	for _, target := range s.targets {
		p, err := target.start(exec.CommandContext(ctx, "sh", "-uc", script+line, s.etcdctl))
		if err != nil {
			s.t.Fatalf("%s: start the command on %s: %v", line, target.system, err)
		}
		c.processes = append(c.processes, p)
	}
	return c
}

// start starts a process with the target's variables in its environment.
func (t *target) start(cmd *exec.Cmd) (*etcdctlProcess, error) {
	cmd.Env = os.Environ()
	for name, value := range t.variables {
		cmd.Env = append(cmd.Env, name+"="+value)
	}

	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = cmd.Stdout

	return &etcdctlProcess{target: t, cmd: cmd, stdin: stdin, stdout: bufio.NewReader(stdout)}, cmd.Start()
}

// send writes lines to the standard input. They can contain variables.
func (c *command) send(lines ...string) {
	for _, p := range c.processes {
		for _, line := range lines {
			line = os.Expand(line, func(name string) string { return p.variables[name] })
			_, _ = fmt.Fprintln(p.stdin, line) // the command may exit before it has read everything
		}
	}
}

// await reads the output until it has found each of the texts, one after the other.
func (c *command) await(texts ...string) {
	c.t.Helper()
	for _, p := range c.processes {
		for _, text := range texts {
			for begin := len(p.output); !bytes.HasSuffix(p.output[begin:], []byte(text)); {
				next, err := p.stdout.ReadByte()
				if err != nil {
					c.t.Fatalf("%s: no %q in the output on %s: %v\n%s", c.line, text, p.system, err, p.output)
				}
				p.output = append(p.output, next)
			}
		}
	}
}

// define sets a variable to the first group of a pattern in the output so far. If the value is an ID, which differs
// between the systems, the normaliser replaces it from now on.
func (c *command) define(name, pattern string) {
	c.t.Helper()
	for _, p := range c.processes {
		found := regexp.MustCompile(pattern).FindSubmatch(p.output)
		if found == nil {
			c.t.Fatalf("%s: no %s in the output on %s:\n%s", c.line, pattern, p.system, p.output)
		}
		value := string(found[1])
		p.variables[name] = value

		const digits = 12 // all other numbers are shorter
		id, err := strconv.ParseUint(value, 10, 64)
		if err != nil || len(value) <= 16 { // hexadecimal
			id, err = strconv.ParseUint(value, 16, 64)
		}
		if err == nil && len(value) >= digits {
			p.normal.number(id, "$"+name)
		}
	}
}

// interrupt ends the command with a signal, and compares the outputs. Standard input stays open until then, because
// its end makes some commands fail.
func (c *command) interrupt() {
	c.t.Helper()
	for _, p := range c.processes {
		if err := p.cmd.Process.Signal(os.Interrupt); err != nil {
			c.t.Errorf("%s: interrupt the command on %s: %v", c.line, p.system, err)
		}
		c.wait(p)
	}

	// The signal may come before or after the last, empty line.
	c.compare(func(output string) string { return strings.TrimRight(output, "\n") })
}

// wait reads the remaining output of a process, and returns how it has ended.
func (c *command) wait(p *etcdctlProcess) exit {
	c.t.Helper()
	rest, err := io.ReadAll(p.stdout)
	p.output = append(p.output, rest...)
	if err != nil || c.ctx.Err() != nil {
		c.t.Fatalf("%s: the command did not exit on %s within %v: %v\n%s", c.line, p.system, waitLimit, err, p.output)
	}

	if p.cmd.Wait() != nil {
		return fails
	}
	return succeeds
}

// outputs returns the normalised outputs.
func (c *command) outputs() (theirs, ours string) {
	normal := func(p *etcdctlProcess) string { return p.normal.normal(string(p.output)) }
	return normal(c.processes[0]), normal(c.processes[1])
}

// compare requires equal outputs. If adjust is not nil, it is applied to both first.
func (c *command) compare(adjust func(output string) string) {
	c.t.Helper()
	theirs, ours := c.outputs()
	if adjust != nil {
		theirs, ours = adjust(theirs), adjust(ours)
	}
	if diff := cmp.Diff(theirs, ours); diff != "" {
		c.t.Errorf("%s: - etcd, + Raftsman\n%s", c.line, diff)
	}
}
