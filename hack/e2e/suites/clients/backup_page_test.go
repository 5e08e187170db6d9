package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/server/certs"
)

// backupPage runs the command blocks of two guides in a shell, with the paths and addresses of the test. Its only
// member is the guides' member a.
type backupPage struct {
	*group
	blocks []string
	used   map[string]bool
	// prelude sets the directory and the variables of a shell. replace has pairs of a text on the page and its
	// replacement.
	prelude string
	replace []string
	client  *clientv3.Client
}

// TestBackupPage runs every command for backups and snapshots without Kubernetes. The S3 server fails once.
func TestBackupPage(t *testing.T) {
	p := need(t, "versitygw", "etcdctl", "etcdutl")
	t.Parallel()
	s3 := newS3Server(t, p)
	must(t, s3.client.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}))
	page := newBackupPage(t, p, s3)
	page.run("backup keygen")
	recipient, err := os.ReadFile(filepath.Join(page.dir, "key.pub"))
	must(t, err)
	page.prelude += "export PUBLIC_KEY=" + string(recipient)
	page.startMember("")
	page.put("backup")
	page.run("--schedule daily")
	wantTexts(t, page.run("backup verify"), "daily", "matches the member's checksum")

	s3.kill(s3.members...)
	page.put("outage")
	page.until("the leader reports the outage", func(context.Context) error {
		if !regexp.MustCompile(`cannot archive changes.*s3://backups/shop.*that the server is running`).MatchString(
			page.members[0].Tail(1 << 20)) {
			return errors.New("it is not in the log")
		}
		return nil
	})
	s3.run()
	second := page.awaitArchive(0, time.Now())
	page.until("the second is over", func(context.Context) error {
		if time.Since(second) <= format.MarkTolerance {
			return errors.New("not yet")
		}
		return nil
	})
	page.awaitArchive(page.put("later"), time.Time{})
	page.put("snapshot")
	page.run("snapshot save")
	page.kill(page.members...)
	page.run("--name stopped")
	wantTexts(t, page.run("backup delete"), "deleted backup stopped")
	page.replace = append(page.replace, "2026-12-24T14:05:00Z", second.Format(time.RFC3339))

	page.restore("--time", "key/", "backup", "outage")
	page.restore("key.txt --data-dir", "key/l", "later")
	page.restore("import backup.db --data-dir /var/lib", "key/", "backup", "later", "outage", "snapshot")
	page.restore("--bump-revision=0", "key/", "backup", "later", "outage", "snapshot")
	page.checkLocal()
	for _, block := range page.blocks {
		if !page.used[block] {
			t.Errorf("no test runs this block of the page:\n%s", block)
		}
	}
}

func newBackupPage(t *testing.T, p programs, s3 *s3Server) *backupPage {
	page := &backupPage{group: reserveGroup(t, raftsman, 1), used: map[string]bool{}}
	for _, path := range []string{"docs/guides/backup.md", "docs/guides/restore.md"} {
		for _, block := range blocksOf(t, path) {
			// The end-to-end scenarios run the commands for Kubernetes.
			if block.Language != "yaml" && !strings.Contains(block.Text, "kubectl") {
				page.blocks = append(page.blocks, strings.TrimSpace(block.Text))
			}
		}
	}
	m := page.members[0]
	in := func(path ...string) string { return filepath.Join(page.dir, filepath.Join(path...)) }
	page.replace = []string{
		"HOST-A:2379", m.Client, "0.0.0.0:2379", m.Client,
		"HOST-A:2380", m.Peer, "0.0.0.0:2380", m.Peer, "127.0.0.1:2380", m.Peer,
		"S3-HOST:9000", s3.address, "/etc/s3", s3.secrets,
		"/etc/raftsman", in("certs", certs.DirMember), "/var/lib/raftsman", m.Dir, "/var/lib/etcd", in("etcd"),
		"/tmp/restored", in("restored"),
		"raftsman node", "exec raftsman node", "raftsman local", "exec raftsman local", // so that signals reach them
	}
	must(t, certs.Create(in("certs"), "default", []string{"127.0.0.1"}, time.Now(), time.Hour),
		os.Mkdir(in("bin"), 0o700))
	for name, path := range p {
		must(t, os.Symlink(path, in("bin", name)))
	}
	files := certs.CredentialFiles(in("certs", certs.DirClient))
	page.prelude = fmt.Sprintf("cd %q\nexport PATH=%q ETCDCTL_CACERT=%q ETCDCTL_CERT=%q ETCDCTL_KEY=%q\n",
		page.dir, in("bin"), files.CA, files.Cert, files.Key)
	page.prelude += page.block("export LOCATION") + "\n"

	config, err := transport.TLSInfo{CertFile: files.Cert, KeyFile: files.Key, TrustedCAFile: files.CA}.ClientConfig()
	must(t, err)
	page.client, err = clientv3.New(clientv3.Config{Endpoints: []string{m.Client}, TLS: config, Logger: zap.NewNop()})
	must(t, err)
	t.Cleanup(func() { page.client.Close() })
	return page
}

// block returns the only block that contains a text, adapted to the test.
func (p *backupPage) block(text string) string {
	p.t.Helper()
	found := slices.DeleteFunc(slices.Clone(p.blocks), func(block string) bool {
		return !strings.Contains(block, text)
	})
	if len(found) != 1 {
		p.t.Fatalf("%d blocks of the page contain %q, want 1", len(found), text)
	}
	p.used[found[0]] = true
	return strings.NewReplacer(p.replace...).Replace(found[0])
}

func (p *backupPage) shell(script string) []string { return []string{"sh", "-ec", p.prelude + script} }

func (p *backupPage) output(script string) string {
	p.t.Helper()
	command := p.shell(script)
	out, err := exec.CommandContext(p.t.Context(), command[0], command[1:]...).CombinedOutput()
	if err != nil {
		p.t.Fatalf("run the script:\n%s\n%v\n%s", script, err, out)
	}
	return string(out)
}

// run runs the block that contains a text, and returns its output.
func (p *backupPage) run(text string) string {
	p.t.Helper()
	return p.output(p.block(text))
}

func (p *backupPage) startMember(flags string) {
	p.t.Helper()
	m := p.members[0]
	m.Command = p.shell(fmt.Sprintf(
		"%s --archive-interval=1s --listen-metrics-urls=https://%s --listen-admin-urls=https://%s %s",
		p.block("raftsman node"), m.Metrics, m.Admin, flags))
	p.start(m)
	p.until("the member is ready", func(ctx context.Context) error {
		p.client.ActiveConnection().ResetConnectBackoff()
		_, err := p.client.Get(ctx, "ready")
		return err
	})
}

// put writes a key below key/, and returns its revision.
func (p *backupPage) put(name string) int64 {
	p.t.Helper()
	r, err := p.client.Put(p.t.Context(), "key/"+name, name)
	must(p.t, err)
	return r.Header.Revision
}

// awaitArchive waits until the archive has a revision, and a second after a time. It returns the last second of the
// archive.
func (p *backupPage) awaitArchive(revision int64, after time.Time) (until time.Time) {
	p.t.Helper()
	p.until("the archive catches up", func(ctx context.Context) error {
		if _, err := p.client.Put(ctx, "tick", ""); err != nil { // without writes the leader uploads only once a minute
			return err
		}

		// The exit code is 2 until the archive has its first backup.
		out := p.output(`raftsman backup list --from "$LOCATION" || [ $? = 2 ]`)
		match := regexp.MustCompile(`restorable: revisions \d+ to (\d+) \(\S+ to (\S+)\)`).FindStringSubmatch(out)
		if match != nil && strings.Contains(out, ", and replays ") && strings.Contains(out, "exact to the second") {
			newest, _ := strconv.ParseInt(match[1], 10, 64)
			if until, _ = time.Parse(time.RFC3339, match[2]); newest >= revision && until.After(after) {
				return nil
			}
		}

		return errors.New(out)
	})
	return until
}

// restore destroys the member, runs the block that contains a text, and starts the member. The keys with the prefix
// must have exactly the values of want.
func (p *backupPage) restore(text, prefix string, want ...string) {
	p.t.Helper()
	p.kill(p.members...)
	must(p.t, os.RemoveAll(p.members[0].Dir))
	p.run(text)
	p.startMember("--archive=" + filepath.Join(p.dir, "other")) // the next restore must find only the first cluster
	r, err := p.client.Get(p.t.Context(), prefix, clientv3.WithPrefix())
	must(p.t, err)
	var got []string
	for _, kv := range r.Kvs {
		got = append(got, string(kv.Value))
	}

	if !slices.Equal(got, want) {
		p.t.Errorf("after the block with %q the values are %q, want %q", text, got, want)
	}
}

// checkLocal runs the block with `raftsman local`, whose last member must get the keys of the snapshot.
func (p *backupPage) checkLocal() {
	p.t.Helper()
	p.kill(p.members...)
	m := p.members[0]
	m.Command = p.shell(fmt.Sprint(p.block("raftsman local"), " --base-port=", p.ports.Base()))
	m.Start()
	defer m.Stop()

	p.until("the last member has the keys", func(ctx context.Context) error {
		c := p.dial(&member{Member: p.ports.Members(p.dir)[size-1]})
		defer c.Close()
		r, err := c.Get(ctx, "key/snapshot")
		if err == nil && r.Count != 1 {
			err = errors.New("the key is missing")
		}
		return err
	})
}
