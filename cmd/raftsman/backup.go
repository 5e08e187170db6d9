package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"raftsman.dev/node/backup/prune"
)

// newBackupCommand returns `raftsman backup`, the parent of the commands that manage backups.
func newBackupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Create, list and verify backups",
		Long: `Create, list and verify backups. ` + "`raftsman restore`" + ` restores them.

A location is the path of a directory, or a URL. For S3, write s3://BUCKET/PREFIX?PARAMETER=VALUE&... with these
parameters:

  endpoint     URL of the server (default https://s3.amazonaws.com)
  region       region of the bucket (default: the server is asked)
  pathStyle    true puts the bucket into the path instead of the host name (default: the host name
               for Amazon, Google, and a server that rejects the path)
  ca           file with the PEM CA certificates of the server
  credentials  directory with the files AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (default:
               environment variables of these names, ~/.aws/credentials, or the identity of the
               Pod or the machine)
  lockMode     governance or compliance protects new objects with S3 Object Lock
  lockDays     for how many days
  sse          AES256 (SSE-S3) or aws:kms (SSE-KMS) requests server-side encryption of new objects
  kmsKeyID     ID or ARN of the key for aws:kms (default: the server chooses)

For Azure Blob Storage, write azblob://CONTAINER/PREFIX?PARAMETER=VALUE&... with these parameters:

  storageAccount  name of the storage account (default: the variable AZURE_STORAGE_ACCOUNT)
  endpoint        URL of the Blob service (default https://ACCOUNT.blob.core.windows.net)
  ca              file with the PEM CA certificates of the server
  credentials     directory with the file AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN (default:
                  environment variables of these names, the identity of the Pod or the machine,
                  or the login of the Azure CLI)`,
	}
	cmd.AddCommand(
		newBackupCreateCommand(),
		newBackupListCommand(),
		newBackupVerifyCommand(),
		newBackupDeleteCommand(),
		newBackupOwnerCommand(),
		newBackupKeygenCommand(),
	)
	return cmd
}

func newBackupDeleteCommand() *cobra.Command {
	var repository repositoryFlags
	var cluster, name string
	cmd := &cobra.Command{
		Use:   "delete --from LOCATION --backup NAME",
		Short: "Delete a backup, even if it is damaged",
		Long: `Delete a backup, even if it is damaged or forged. The archive is not deleted.

You cannot delete the only backup of a branch, or its last intact backup, unless that branch has
been replaced.`,
		Args: noArguments,
	}

	repository.register(cmd, "from")
	repository.registerPublicKey(cmd)
	cmd.Flags().StringVar(&name, "backup", "", "name of the backup")
	cmd.Flags().StringVar(&cluster, "from-cluster", "",
		"cluster ID, required if several clusters have a backup with this name")
	_ = cmd.MarkFlagRequired("backup") // fails only for an unknown flag

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		r, err := repository.open(cmd)
		if err != nil {
			return err
		}
		cluster, err := prune.DeleteBackup(cmd.Context(), r, cluster, name)
		if err != nil {
			return err
		}

		fmt.Fprintf(cmd.OutOrStdout(), "deleted backup %s of cluster %s\n", name, cluster)
		return nil
	}
	return cmd
}
