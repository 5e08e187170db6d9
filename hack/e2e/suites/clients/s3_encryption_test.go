package clients

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// kmsKey is the only key of MinIO's built-in KMS.
const kmsKey = "backup-key"

// encryptionPolicy denies uploads that do not request server-side encryption, as the policies of many buckets do.
const encryptionPolicy = `{"Version": "2012-10-17", "Statement": [
	{"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::*"},
	{"Effect": "Deny", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::*",
		"Condition": {"Null": {"s3:x-amz-server-side-encryption": "true"}}}
]}`

// TestServerSideEncryption runs a backup, the archive and a restore against MinIO, because versitygw does not encrypt.
// It also tests the documented IAM policies, which need MinIO's temporary credentials.
func TestServerSideEncryption(t *testing.T) {
	p := need(t, "minio")
	t.Parallel()
	s3 := newMinIO(t, p)

	for _, c := range []struct {
		bucket string
		run    func(*backupTest)
	}{
		{"sse-s3", func(b *backupTest) { testEncryptingServer(b, "AES256", "") }},
		{"sse-kms", func(b *backupTest) { testEncryptingServer(b, "aws:kms", kmsKey) }},
		{"refused", testRefusedEncryption},
		{"backups", testDocumentedPolicies},
	} {
		t.Run(c.bucket, func(t *testing.T) {
			must(t, s3.client.MakeBucket(t.Context(), c.bucket, minio.MakeBucketOptions{}))
			c.run(&backupTest{T: t, programs: p, s3: s3, bucket: c.bucket})
		})
	}
}

// newMinIO starts MinIO with a KMS and without TLS. The credentials of its locations are subject to encryptionPolicy.
func newMinIO(t *testing.T, p programs) *s3Server {
	t.Helper()
	s, m := reserveS3Server(t, "minio")

	var err error
	s.client, err = minio.New(s.address, &minio.Options{
		Creds:      credentials.NewStaticV4(accessKey, secretKey, ""),
		MaxRetries: 1,
	})
	must(t, err)

	key := make([]byte, 32)
	rand.Read(key)
	m.Command = []string{
		"env",
		"HOME=" + s.dir,
		"MINIO_ROOT_USER=" + accessKey,
		"MINIO_ROOT_PASSWORD=" + secretKey,
		"MINIO_KMS_SECRET_KEY=" + kmsKey + ":" + base64.StdEncoding.EncodeToString(key),
		"MINIO_BROWSER=off", // the console would listen on all addresses
		"MINIO_UPDATE=off",  // the check for updates would leave the machine
		p.path("minio"), "server", "--address=" + s.address, filepath.Join(s.dir, "objects"),
	}
	s.run()

	s.usePolicy(t, encryptionPolicy)
	return s
}

// usePolicy gives later locations credentials that are subject to a policy. MinIO applies a bucket's policy only to
// anonymous requests, so temporary credentials carry the policy instead.
func (s *s3Server) usePolicy(t *testing.T, policy string) {
	t.Helper()
	role, err := credentials.NewSTSAssumeRole("http://"+s.address, credentials.STSAssumeRoleOptions{
		AccessKey: accessKey,
		SecretKey: secretKey,
		Policy:    policy,
	})
	must(t, err)
	s.until("the server issues credentials", func(context.Context) error {
		issued, err := role.GetWithContext(nil)
		if err != nil {
			return err
		}
		s.secrets = credentialsDir(t, issued.AccessKeyID, issued.SecretAccessKey)
		return os.WriteFile(filepath.Join(s.secrets, "AWS_SESSION_TOKEN"), []byte(issued.SessionToken), 0o600)
	})
}

// testEncryptingServer writes with an algorithm, and reads without the setting.
func testEncryptingServer(b *backupTest, algorithm, key string) {
	location := b.location("sse", algorithm, "kmsKeyID", key)
	b.source = newStore(b.T, b.programs, raftsman)
	m := b.source.members[0]
	m.Command = append(m.Command, "--archive="+location, "--archive-interval=1s")
	b.source.run("")
	b.source.fillRandom(18) // three parts
	b.succeeds(b.create(location, "first", "--verify"))

	// Only the archive has this key.
	put, err := b.source.client.Put(b.Context(), "later", "value")
	must(b.T, err)
	b.awaitRestorable(put.Header.Revision)
	target := newStore(b.T, b.programs, raftsman)
	b.succeeds(b.restore(target))
	b.wantSource(target)

	b.source.kill(m) // so that the objects no longer change
	b.wantEncryptedObjects(algorithm, key)
}

var restorableRevisions = regexp.MustCompile(`restorable: revisions \d+ to (\d+)`)

// awaitRestorable waits until the archive has a revision.
func (b *backupTest) awaitRestorable(revision int64) {
	b.Helper()
	b.source.until("the archive catches up", func(context.Context) error {
		out, err := b.execute([]string{"backup", "list", "--from", b.location()})
		if err != nil { // the archive may not have its first backup yet
			return errors.Join(err, errors.New(out))
		}
		if match := restorableRevisions.FindStringSubmatch(out); match != nil {
			if newest, err := strconv.ParseInt(match[1], 10, 64); err == nil && newest >= revision {
				return nil
			}
		}
		return errors.New(out)
	})
}

// wantEncryptedObjects checks what the server reports about each object. One must be a backup in several parts.
func (b *backupTest) wantEncryptedObjects(algorithm, key string) {
	b.Helper()
	want := []string{algorithm, key}
	multipart := false
	for o := range b.s3.client.ListObjectsIter(b.Context(), b.bucket, minio.ListObjectsOptions{Recursive: true}) {
		info, err := b.s3.client.StatObject(b.Context(), b.bucket, o.Key, minio.StatObjectOptions{})
		must(b.T, o.Err, err)
		got := []string{
			info.Metadata.Get("X-Amz-Server-Side-Encryption"),
			strings.TrimPrefix(info.Metadata.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"), "arn:aws:kms:"),
		}
		if !slices.Equal(got, want) {
			b.Errorf("%s is encrypted with %q, want %q", o.Key, got, want)
		}

		// The ETag of a multipart upload ends with the number of parts.
		multipart = multipart || (strings.Contains(o.Key, "/data/") && strings.Contains(info.ETag, "-"))
	}

	if !multipart {
		b.Error("no backup was uploaded in parts")
	}
}

func testRefusedEncryption(b *backupTest) {
	b.source = filledStore(b.T, b.programs, 0)
	b.fails(b.create(b.location(), "plain"), "AccessDenied",
		"set serverSideEncryption in the target, or sse in the URL")

	// The only key is also the default, so only another ID shows that the server receives the ID.
	b.fails(b.create(b.location("sse", "aws:kms", "kmsKeyID", "unknown"), "other"), "KMS key is enabled")
	b.succeeds(b.create(b.location("sse", "aws:kms"), "default"))
	b.wantBackups("default")
}
