package main

import (
	"errors"
	"fmt"
	"os"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"raftsman.dev/api/pki"
)

// keygenOptions holds the flags of `raftsman backup keygen`, which are the paths of the new files.
type keygenOptions struct {
	identity, recipients  string
	signingKey, publicKey string
}

func newBackupKeygenCommand() *cobra.Command {
	var o keygenOptions
	cmd := &cobra.Command{
		Use:   "keygen",
		Short: "Generate the keys for encrypting and signing backups",
		Long: `Generate a post-quantum age key pair for encrypting backups, and an Ed25519 key pair for signing
them. If you specify the files of only one pair, only that pair is generated. Existing files are never
overwritten.

  key.pub      its content encrypts backups (--recipient, --archive-recipient)
  signing.key  signs backups (--signing-key, --archive-signing-key)
  key.txt      decrypts backups (--identity); without it, they cannot be restored
  signing.pub  verifies backups (--public-key), so that a restore uses only this cluster's data

Store the last two files separately from the backups, in a place that survives the loss of the cluster.`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}

	f := cmd.Flags()
	f.StringVar(&o.identity, "identity", "key.txt", "output file for the age private key")
	f.StringVar(&o.recipients, "recipients-file", "key.pub", "output file for the age public key")
	f.StringVar(&o.signingKey, "signing-key", "signing.key", "output file for the private signing key")
	f.StringVar(&o.publicKey, "public-key", "signing.pub", "output file for the public signing key")
	return cmd
}

// keyFile is a file that keygen writes.
type keyFile struct {
	path    string
	content []byte
	mode    os.FileMode
	purpose string
}

func (o *keygenOptions) run(cmd *cobra.Command) error {
	namesEncryption := cmd.Flags().Changed("identity") || cmd.Flags().Changed("recipients-file")
	namesSigning := cmd.Flags().Changed("signing-key") || cmd.Flags().Changed("public-key")

	var files []keyFile
	if namesEncryption || !namesSigning {
		identity, err := age.GenerateHybridIdentity()
		if err != nil {
			return fmt.Errorf("generate an age key: %w", err)
		}
		files = append(files,
			keyFile{o.identity, fmt.Appendln(nil, identity), 0o600, "decrypts backups; they are lost without it"},
			keyFile{o.recipients, fmt.Appendln(nil, identity.Recipient()), 0o644, "encrypts backups"},
		)
	}
	if namesSigning || !namesEncryption {
		private, public, err := pki.NewSigningKey()
		if err != nil {
			return err
		}
		files = append(files,
			keyFile{o.signingKey, private, 0o600, "signs backups"},
			keyFile{o.publicKey, public, 0o644, "verifies their signatures"},
		)
	}

	if err := writeKeyFiles(files); err != nil {
		return err
	}
	for _, file := range files {
		fmt.Fprintf(cmd.OutOrStdout(), "wrote %s, which %s\n", file.path, file.purpose)
	}
	return nil
}

// writeKeyFiles creates all files, or none. A new public key next to an old private key would encrypt backups that
// cannot be restored.
func writeKeyFiles(files []keyFile) error {
	var created []string
	for _, f := range files {
		file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, f.mode)
		if err == nil {
			created = append(created, f.path)
			_, err = file.Write(f.content)
			err = errors.Join(err, file.Sync(), file.Close())
		}
		if errors.Is(err, os.ErrExist) {
			err = fmt.Errorf("%w; specify a new file, because keys are never overwritten", err)
		}

		if err != nil {
			for _, path := range created {
				err = errors.Join(err, os.Remove(path))
			}
			return err
		}
	}
	return nil
}
