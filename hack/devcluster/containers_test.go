//go:build linux

package main

import (
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-systemd/v22/unit"
	"go.yaml.in/yaml/v3"
)

const (
	samples      = "../../config/samples/standalone/"
	imageDataDir = "/var/lib/raftsman"
)

// TestContainers runs the image and the samples of docs/guides/containers.md under runc.
func TestContainers(t *testing.T) {
	if os.Getenv(askedFor) == "" {
		t.Skipf("NOT TESTED: the image and its samples under runc. Set %s=1 to test them, as root on Linux", askedFor)
	}
	img := unpackImage(t)

	for name, test := range map[string]func(*testing.T, unpackedImage){
		"default command":        testDefaultCommand,
		"local":                  testLocal,
		"compose":                testCompose,
		"unit":                   testUnit,
		"unit on three machines": testUnitOnThreeMachines,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, img)
		})
	}
}

func putGreeting(c container, flags ...string) {
	c.t.Helper()
	c.await(append([]string{"etcdctl", "put", "greeting", "hello"}, flags...)...)
}

func checkGreeting(c container, flags ...string) {
	c.t.Helper()
	c.await(append([]string{"etcdctl", "endpoint", "health"}, flags...)...)
	if got := c.exec(append([]string{"etcdctl", "get", "greeting"}, flags...)...); got != "greeting\nhello\n" {
		c.t.Errorf("etcdctl get greeting prints %q", got)
	}
}

// testDefaultCommand writes a key on a new volume. A second container on that volume, with the command by which the
// documentation publishes the port, must serve the key to another container.
func testDefaultCommand(t *testing.T, img unpackedImage) {
	o := runOptions{mounts: map[string]string{imageDataDir: img.newVolume(t, imageDataDir)}}
	first := img.create(t, o).start()
	putGreeting(first)
	checkGreeting(first)

	// The image's RAFTSMAN_DATA_DIR must not turn this into the backup of a stopped member.
	first.exec("raftsman", "backup", "create", "--endpoints=http://127.0.0.1:2379", "--to=/tmp/backups")
	first.stop()

	documented := regexp.MustCompile(`(?m)^  node .*`).FindString(readFile(t, "../../docs/guides/containers.md"))
	o.command = strings.Fields(documented)
	published := img.create(t, o)

	// This one has no volume, and a flag overrides the image's variable.
	other := img.create(t, runOptions{command: []string{"node", "--data-dir=/tmp/data"}})
	startInNetwork(t, 1, []string{"store", "other"}, []container{published, other})
	checkGreeting(other, "--endpoints=store:2379")
}

// testLocal runs as another user than the image's, who can write to /tmp and nowhere else.
func testLocal(t *testing.T, img unpackedImage) {
	c := img.create(t, runOptions{command: []string{"local"}, user: "1000:1000"}).start()
	putGreeting(c)
	checkGreeting(c, "--endpoints=127.0.0.1:2399")
	c.stop()
}

// composeService has the keys that the sample may use. Any other key fails the test, which would not apply it.
type composeService struct {
	Image       string
	Restart     string
	Command     []string
	Environment map[string]string
	Ports       []string
	Volumes     []string
	Healthcheck struct {
		Test   []string
		Timing map[string]string `yaml:",inline"`
	}
}

// testCompose starts the services twice on the same volumes, like up, down and up: the second time in new containers,
// with other addresses.
func testCompose(t *testing.T, img unpackedImage) {
	var file struct {
		Name     string
		Member   composeService `yaml:"x-member"`
		Services map[string]composeService
		Volumes  map[string]any
	}
	decoder := yaml.NewDecoder(strings.NewReader(readFile(t, samples+"compose.yaml")))
	decoder.KnownFields(true)
	check(t, decoder.Decode(&file))

	names := slices.Sorted(maps.Keys(file.Services))
	if len(names) != 3 || len(file.Volumes) != 3 {
		t.Fatalf("services %v and volumes %v, want three of each", names, file.Volumes)
	}
	volumes := map[string]string{}
	for name := range file.Volumes {
		volumes[name] = img.newVolume(t, imageDataDir)
	}

	for round := range 2 {
		var members []container
		for _, name := range names {
			members = append(members, img.create(t, file.Services[name].options(volumes)))
		}
		startInNetwork(t, round, names, members)

		for n, name := range names {
			members[n].await(file.Services[name].Healthcheck.Test[1:]...) // after the word CMD
		}
		if round == 0 {
			putGreeting(members[0])
		}

		// Docker forwards a published port to the container's address, so the member must listen there.
		for _, name := range names {
			for _, ports := range file.Services[name].Ports {
				mapping, onLoopback := strings.CutPrefix(ports, "127.0.0.1:")
				if !onLoopback {
					t.Fatalf("service %s publishes %s beyond loopback", name, ports)
				}
				_, port, _ := strings.Cut(mapping, ":")
				checkGreeting(members[0], "--endpoints="+name+":"+port)
			}
		}

		// With --cluster, etcdctl connects to the URLs that the members advertise.
		members[2].await("etcdctl", "endpoint", "health", "--cluster")
		for _, member := range members {
			member.stop()
		}
	}
}

// options returns the options of the service's container. volumes has the directory of each named volume.
func (s composeService) options(volumes map[string]string) runOptions {
	o := runOptions{command: s.Command, mounts: map[string]string{}}
	for name, value := range s.Environment {
		o.env = append(o.env, name+"="+value)
	}
	for _, volume := range s.Volumes {
		name, mountPoint, _ := strings.Cut(volume, ":")
		o.mounts[mountPoint] = volumes[name]
	}
	return o
}

// testUnit starts the unit with its environment file as it is.
func testUnit(t *testing.T, img unpackedImage) {
	c, awaitReady := createService(t, img, readFile(t, samples+"raftsman.env"), map[string]string{})
	c.start()
	awaitReady()
	c.exec("etcdctl", "put", "greeting", "hello")
	c.stop()
}

// testUnitOnThreeMachines enables the commented lines of the environment file, and follows the documentation.
func testUnitOnThreeMachines(t *testing.T, img unpackedImage) {
	hosts := []string{"a.example", "b.example", "c.example"}
	certs := filepath.Join(t.TempDir(), "certs")
	raftsman := filepath.Join(img.root, "raftsman")
	mustRun(t, exec.Command(raftsman, "certs", "--dir", certs, "--hosts", strings.Join(hosts, ",")))
	mustRun(t, exec.Command("chown", "-R", serviceUser, certs))

	var members []container
	var ready []func()
	for _, name := range []string{"a", "b", "c"} {
		edit := strings.NewReplacer(
			"#RAFTSMAN_", "RAFTSMAN_",
			"NAME=a", "NAME="+name,
			"URLS=https://a.", "URLS=https://"+name+".",
		)
		c, awaitReady := createService(t, img, edit.Replace(readFile(t, samples+"raftsman.env")), map[string]string{
			"/etc/raftsman/tls": filepath.Join(certs, "member"),
			"/client":           filepath.Join(certs, "client"),
		})
		members = append(members, c)
		ready = append(ready, awaitReady)
	}

	startInNetwork(t, 1, hosts, members)
	for _, awaitReady := range ready {
		awaitReady()
	}

	tls := []string{"--cacert=/client/ca.crt", "--cert=/client/tls.crt", "--key=/client/tls.key"}
	putGreeting(members[0], append(tls, "--endpoints=https://b.example:2379")...)
	checkGreeting(members[0], append(tls, "--endpoints=https://c.example:2379")...)
}

// serviceUser stands for the unit's User.
const serviceUser = "990:990"

// createService creates a container that runs the unit's ExecStart as systemd would: as a user of its own, with the
// variables of an environment file, and with only the StateDirectory writable. awaitReady waits for READY=1.
func createService(
	t *testing.T, img unpackedImage, environmentFile string, mounts map[string]string,
) (c container, awaitReady func()) {
	t.Helper()
	options, err := unit.DeserializeOptions(strings.NewReader(readFile(t, samples+"raftsman.service")))
	check(t, err)
	service := map[string]string{}
	for _, option := range options {
		service[option.Name] = option.Value
	}
	if service["Type"] != "notify" || filepath.Base(service["EnvironmentFile"]) != "raftsman.env" {
		t.Fatalf("the unit has %v, want Type=notify and the sample as its EnvironmentFile", service)
	}

	env := []string{"NOTIFY_SOCKET=/run/notify"}
	for line := range strings.SplitSeq(environmentFile, "\n") {
		if line != "" && !strings.HasPrefix(line, "#") {
			env = append(env, line)
		}
	}

	state := t.TempDir()
	socket := filepath.Join(t.TempDir(), "notify")
	notify, err := net.ListenPacket("unixgram", socket)
	check(t, err)
	t.Cleanup(func() { notify.Close() })
	mustRun(t, exec.Command("chown", serviceUser, state, socket))

	argv := strings.Fields(service["ExecStart"])
	mounts[argv[0]] = filepath.Join(img.root, "raftsman")
	mounts["/var/lib/"+service["StateDirectory"]] = state
	mounts["/run/notify"] = socket

	c = img.create(t, runOptions{
		entrypoint: argv,
		env:        env,
		withoutEnv: true,
		user:       serviceUser,
		mounts:     mounts,
		readOnly:   true,
	})
	return c, func() {
		t.Helper()
		check(t, awaitMessage(notify, "READY=1"))
	}
}

// awaitMessage reads datagrams until one has the given line. It fails after the time settle.
func awaitMessage(conn net.PacketConn, line string) error {
	if err := conn.SetReadDeadline(time.Now().Add(settle)); err != nil {
		return err
	}

	message := make([]byte, 4096)
	for {
		n, _, err := conn.ReadFrom(message)
		if err != nil {
			return fmt.Errorf("wait for %s: %w", line, err)
		}
		if slices.Contains(strings.Split(string(message[:n]), "\n"), line) {
			return nil
		}
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	check(t, err)
	return string(text)
}
