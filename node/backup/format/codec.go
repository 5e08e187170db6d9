package format

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"raftsman.dev/api/textfile"
)

// Keys holds the keys that encrypt, decrypt, sign and verify backup objects. The zero value disables encryption and
// signatures.
type Keys struct {
	// Recipients are the age public keys to which objects are encrypted. Any one of the matching private keys can
	// decrypt an object.
	Recipients []string
	// IdentityFile is the path of a file with age private keys, for decryption.
	IdentityFile string
	// SigningKey signs new manifests and deltas.
	SigningKey ed25519.PrivateKey
	// PublicKeys verify signatures. The public half of SigningKey is trusted as well.
	PublicKeys []ed25519.PublicKey
}

// Check returns an error if a recipient is not a valid age public key, or if the recipients cannot be used together.
func (k Keys) Check() error {
	_, err := k.recipients()
	return err
}

func (k Keys) recipients() ([]age.Recipient, error) {
	if len(k.Recipients) == 0 {
		return nil, nil
	}

	text := textfile.Clean([]byte(strings.Join(k.Recipients, "\n")))
	//nolint:staticcheck // age-keygen before 1.4 generates X25519 keys by default, and these must keep working
	all, err := age.ParseRecipients(bytes.NewReader(text))
	if err != nil {
		// Omit the parser's error, because it would print a private key that was passed by mistake.
		return nil, errors.New("a recipient is not an age public key, or has a typo: " +
			"copy the key that begins with age1 from the output of age-keygen -y")
	}

	// age refuses to encrypt to both kinds, because the classic key would defeat the post-quantum key's protection.
	isClassic := func(r age.Recipient) bool { return !isPostQuantum(r) }
	if slices.ContainsFunc(all, isPostQuantum) && slices.ContainsFunc(all, isClassic) {
		return nil, errors.New("the recipients mix post-quantum keys (age1pq1...) with classic keys, " +
			"which age does not allow: use only one kind")
	}
	return all, nil
}

func isPostQuantum(r age.Recipient) bool {
	_, isHybrid := r.(*age.HybridRecipient)
	return isHybrid
}

// suffix returns the file name extension for an object that Encode has written.
func (k Keys) suffix() string {
	if len(k.Recipients) == 0 {
		return compressedSuffix
	}
	return compressedSuffix + encryptedSuffix
}

// RecipientsSum returns a checksum of the recipients that does not depend on their order.
func RecipientsSum(recipients []string) uint32 {
	sorted := slices.Sorted(slices.Values(recipients))
	return crc32.ChecksumIEEE([]byte(strings.Join(sorted, "\n")))
}

// Encode calls write, and compresses and encrypts the written data to out. It uses one goroutine and a few MiB of
// memory. After an error it finishes neither the zstd stream nor the age stream, so that the output is visibly
// incomplete.
func (k Keys) Encode(out io.Writer, write func(io.Writer) error) error {
	return k.encrypt(out, func(encrypted io.Writer) error { return compress(encrypted, write) })
}

// encrypt is like Encode, but does not compress.
func (k Keys) encrypt(out io.Writer, write func(io.Writer) error) error {
	recipients, err := k.recipients()
	if err != nil {
		return err
	}
	if len(recipients) == 0 {
		return write(out)
	}

	encrypted, err := age.Encrypt(out, recipients...)
	if err != nil {
		return err
	}
	if err := write(encrypted); err != nil {
		return err
	}
	return encrypted.Close()
}

func compress(out io.Writer, write func(io.Writer) error) error {
	compressed, err := zstd.NewWriter(out,
		zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(1<<20),
	)
	if err != nil {
		return err
	}
	if err := write(compressed); err != nil {
		return err
	}

	return compressed.Close()
}

// ErrKey is wrapped by the errors that report a missing or wrong private key.
var ErrKey = errors.New("set the private key of one of its recipients " +
	"(--identity, --follow-identity on a member, or identitySecretName)")

// encoding describes how an object is stored.
type encoding struct{ encrypted, compressed bool }

// encodingOf derives an object's encoding from its file name extensions.
func encodingOf(name string) encoding {
	name, encrypted := strings.CutSuffix(name, encryptedSuffix)
	return encoding{encrypted: encrypted, compressed: strings.HasSuffix(name, compressedSuffix)}
}

// Decode decrypts and decompresses in, as the extensions of name require, and passes the result to read.
func (k Keys) Decode(name string, in io.Reader, read func(io.Reader) error) error {
	return k.decode(encodingOf(name), in, read)
}

func (k Keys) decode(form encoding, in io.Reader, read func(io.Reader) error) error {
	if form.encrypted {
		decrypted, err := k.decrypt(in)
		if err != nil {
			return err
		}
		in = decrypted
	}
	if !form.compressed {
		return read(in)
	}

	decompressed, err := zstd.NewReader(in, zstd.WithDecoderMaxWindow(128<<20), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer decompressed.Close()
	return read(decompressed)
}

// CheckIdentityFile returns an error if the file cannot be read, or is not a list of age private keys.
func CheckIdentityFile(path string) error {
	_, err := readIdentities(path)
	return err
}

func readIdentities(path string) ([]age.Identity, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	identities, err := age.ParseIdentities(bytes.NewReader(textfile.Clean(text)))
	if err != nil {
		// Omit the parser's error, because it may quote a part of a private key.
		return nil, fmt.Errorf("%s contains no age private keys, or a line that is neither such a key nor a comment",
			path)
	}
	return identities, nil
}

// decrypt returns a reader for the plaintext of in. The error wraps ErrKey if the private key is missing or wrong.
func (k Keys) decrypt(in io.Reader) (io.Reader, error) {
	if k.IdentityFile == "" {
		return nil, fmt.Errorf("it is encrypted: %w", ErrKey)
	}
	identities, err := readIdentities(k.IdentityFile)
	if err != nil {
		return nil, fmt.Errorf("it is encrypted: %w: %w", err, ErrKey)
	}

	decrypted, err := age.Decrypt(in, identities...)
	if _, wrongKey := errors.AsType[*age.NoIdentityMatchError](err); wrongKey {
		return nil, fmt.Errorf("it is not encrypted to any of the keys in %s: %w", k.IdentityFile, ErrKey)
	}
	return decrypted, err
}
