package format

import (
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
)

// Keys encrypt, decrypt, sign and verify. The zero value does none of that.
type Keys struct {
	// Recipients are public keys of age. Each of their private keys can decrypt what is written.
	Recipients []string
	// IdentityFile holds private keys of age.
	IdentityFile string
	// SigningKey signs what is written.
	SigningKey ed25519.PrivateKey
	// PublicKeys, and the public half of SigningKey, verify what is read.
	PublicKeys []ed25519.PublicKey
}

// Check returns an error for an invalid public key.
func (k Keys) Check() error {
	_, err := k.recipients()
	return err
}

func (k Keys) recipients() ([]age.Recipient, error) {
	if len(k.Recipients) == 0 {
		return nil, nil
	}

	all, err := age.ParseRecipients(strings.NewReader(strings.Join(k.Recipients, "\n")))
	if err != nil {
		// The cause is left out, because it would quote a private key that was given by mistake.
		return nil, errors.New("a recipient is not an age public key: use a key that begins with age1, " +
			"as printed by age-keygen")
	}
	return all, nil
}

// suffix returns the end of the name of an object that Encode has written.
func (k Keys) suffix() string {
	if len(k.Recipients) == 0 {
		return compressedSuffix
	}
	return compressedSuffix + encryptedSuffix
}

// RecipientsSum returns a checksum of a set of public keys.
func RecipientsSum(recipients []string) uint32 {
	sorted := slices.Sorted(slices.Values(recipients))
	return crc32.ChecksumIEEE([]byte(strings.Join(sorted, "\n")))
}

// Encode compresses and encrypts what write writes. It uses one goroutine and a few MiB. After an error it closes
// neither stream, so that the output stays incomplete.
func (k Keys) Encode(out io.Writer, write func(io.Writer) error) error {
	return k.encrypt(out, func(encrypted io.Writer) error { return compress(encrypted, write) })
}

// encrypt is Encode without compression.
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

// ErrKey matches the errors for a private key that is missing or wrong.
var ErrKey = errors.New("set the private key of one of its recipients (--identity, or identitySecretName)")

// encoding says how an object is stored.
type encoding struct{ encrypted, compressed bool }

// encodingOf returns the encoding that the name of an object shows.
func encodingOf(name string) encoding {
	name, encrypted := strings.CutSuffix(name, encryptedSuffix)
	return encoding{encrypted: encrypted, compressed: strings.HasSuffix(name, compressedSuffix)}
}

// Decode decrypts and decompresses an object as its name requires, and passes the result to read.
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

// decrypt returns the plain text of an object. The error matches ErrKey if the private key is missing or wrong.
func (k Keys) decrypt(in io.Reader) (io.Reader, error) {
	if k.IdentityFile == "" {
		return nil, fmt.Errorf("it is encrypted: %w", ErrKey)
	}
	text, err := os.ReadFile(k.IdentityFile)
	if err != nil {
		return nil, fmt.Errorf("it is encrypted: %w: %w", err, ErrKey)
	}
	identities, err := age.ParseIdentities(strings.NewReader(string(text)))
	if err != nil {
		return nil, fmt.Errorf("it is encrypted, and %s contains no age private keys: %w", k.IdentityFile, ErrKey)
	}

	decrypted, err := age.Decrypt(in, identities...)
	if _, wrongKey := errors.AsType[*age.NoIdentityMatchError](err); wrongKey {
		return nil, fmt.Errorf("it is not encrypted to any of the keys in %s: %w", k.IdentityFile, ErrKey)
	}
	return decrypted, err
}
