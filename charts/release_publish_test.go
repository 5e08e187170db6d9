//go:build integration && linux

package charts

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/cert"

	"raftsman.dev/hack/programs"
)

// checkPublishing runs the steps of the release workflow against a real registry on loopback. It then pulls the images
// and the charts as a user would, and runs the programs of the images, although not in a container.
func checkPublishing(t *testing.T, dir, key string) {
	s := newShell(t, "helm", "skopeo")
	version := chartVersion(t)
	team := startRegistry(s) + "/team"
	image := team + "/raftsman"

	// The workflow gets a release without a signature.
	s.run(`mkdir "$2" && ln -s "$1"/* "$2" && cp --remove-destination "$1/SHA256SUMS" "$2" && rm "$2/SHA256SUMS.sig"`,
		dir, version)
	s.env = append(s.env,
		"GITHUB_REF_NAME=v"+version,
		"GITHUB_ACTOR=publisher",
		"IMAGE="+image,
		"RUNNER_TEMP="+t.TempDir(),
		"SIGNING_KEY="+s.run(`cat "$1"`, key),
		"TOKEN=any",
	)
	for _, step := range publishJob(t).Steps {
		if strings.HasPrefix(step.Name, "Sign ") || strings.HasPrefix(step.Name, "Push ") {
			s.run(step.Run)
		}
	}
	checkSignature(t, filepath.Join(s.dir, version), key)

	// The charts and the manifest pin this digest, so the registry must not have changed it.
	digest := indexDigest(t, filepath.Join(dir, "raftsman-"+version+".oci.tar"))
	root := s.unpackImage("docker://"+image+"@"+digest, runtime.GOARCH)
	s.run(`cmp "$1/raftsman" "$2"`, root, filepath.Join(dir, "raftsman-"+version+"-linux-"+runtime.GOARCH))
	s.expect(version, `"$1/raftsman" --version`, root)
	s.expect(version, `"$1/raftsman-operator" --version`, root)
	s.expect("etcdctl version", `"$1/usr/local/bin/etcdctl" version`, root)

	root = s.unpackImage("docker://"+image+"/etcd:"+version, runtime.GOARCH)
	s.expect("etcd Version", `"$1/usr/local/bin/etcd" --version`, root)

	for _, chart := range []string{"raftsman", "raftcluster"} {
		s.expect("@"+digest, `helm template "$1" --version "$2"`, "oci://"+team+"/charts/"+chart, version)
	}
}

const registryConfig = `version: 0.1
log: {level: warn, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: %[1]s/data}}
http: {addr: "%[2]s", tls: {certificate: %[1]s/tls.crt, key: %[1]s/tls.key}}
`

// startRegistry starts a registry that accepts any password, and returns its address. It serves TLS with a certificate
// that the shell trusts, so that the workflow's commands need no additional flags.
func startRegistry(s *shell) string {
	t := s.t
	certificate, key, err := cert.GenerateSelfSignedCertKey("127.0.0.1", nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	dir, address := t.TempDir(), freeAddress(t)
	s.run(`cd "$1" && echo "$2" > tls.crt && echo "$3" > tls.key && echo "$4" > config.yml`,
		dir, string(certificate), string(key), fmt.Sprintf(registryConfig, dir, address))
	s.env = append(s.env, "SSL_CERT_FILE="+filepath.Join(dir, "tls.crt"))

	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), toolPath(t, "docker-registry"), "serve", filepath.Join(dir, "config.yml"))
	cmd.Env = s.env
	cmd.Stderr = &log
	cmd.SysProcAttr = programs.EndWithParent()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // reports the signal that the end of the context has sent
		if t.Failed() {
			t.Logf("output of the registry:\n%s", &log)
		}
	})

	isListening := func(context.Context) (bool, error) {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil, nil
	}
	err = wait.PollUntilContextTimeout(t.Context(), 20*time.Millisecond, time.Minute, true, isListening)
	if err != nil {
		t.Fatalf("the registry does not listen on %s: %v", address, err)
	}
	return address
}

func freeAddress(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	return listener.Addr().String()
}
