package observe

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/secrets"
	"raftsman.dev/controllers/resource"
)

// dataSources resolves the sources from which the cluster gets its data: the initial restore, the in-place restore and
// the migration. It also reads the Job of a restore or recovery that is in progress.
//
// The functions in this file distinguish two kinds of failure. A problem is a text that the planner shows in the status
// while the operation waits, for example for a missing Secret. An error makes the observation fail, and is retried.
func (o Observer) dataSources(ctx context.Context, s *Observation) (err error) {
	c := s.Cluster
	if c.InitialRestore() != nil && !s.Seen.Persisted.Initialized {
		if s.Want.Restore, err = o.restore(ctx, c, c.InitialRestore()); err != nil {
			return err
		}
	}
	if s.Want.InPlace, err = o.restoreInPlace(ctx, c); err != nil {
		return err
	}

	if c.Migrates() {
		s.Want.Migration = o.migration(ctx, c)
	}

	switch {
	case c.Status.Recovery.InProgress():
		s.Seen.Job, err = Job(ctx, o.Live, c, resource.RecoveryJobName(c))
	case c.Status.Restore.InProgress(), c.Status.RestoreInPlace.InProgress():
		s.Seen.Job, err = Job(ctx, o.Live, c, resource.RestoreJobName(c))
	}
	return err
}

// standbyKey resolves the signingSecretName of a standby's source. It changes the spec in memory, because the Pod
// template is built from the spec, and must hold only the public key.
func (o Observer) standbyKey(ctx context.Context, s *Observation) (err error) {
	if c := s.Cluster; c.IsStandby() && c.Spec.Bootstrap.Restore != nil {
		s.Want.StandbyKeyProblem, err = o.addSavedKey(ctx, c.Namespace, c.Spec.Bootstrap.Restore)
	}
	return err
}

// restoreInPlace returns the spec's request for an in-place restore, with the resolved options. While a restore is in
// progress, the options recorded in the status are used. Any error comes from the API server.
func (o Observer) restoreInPlace(ctx context.Context, c *api.RaftCluster) (model.RestoreInPlace, error) {
	want := model.RestoreInPlace{Request: c.Spec.RestoreInPlace}

	var options *api.RestoreOptions
	if status := c.Status.RestoreInPlace; status.InProgress() {
		options = status.Request
	} else if want.Request.ClusterID != "" {
		options = &want.Request.RestoreOptions
	}
	if options == nil {
		return want, nil
	}

	r, err := o.restore(ctx, c, &api.RestoreSpec{RestoreOptions: *options.DeepCopy()})
	if err != nil {
		return want, err
	}
	want.Restore = *r
	return want, nil
}

// restore resolves spec into a complete restore: it adds the backup location, the Secret with the decryption keys, and
// all trusted public keys. Any error comes from the API server.
func (o Observer) restore(
	ctx context.Context, c *api.RaftCluster, spec *api.RestoreSpec,
) (_ *model.Restore, err error) {
	r := &model.Restore{Spec: *spec}
	if r.Spec.From == nil && r.Spec.BackupName == "" {
		if r.Problem, err = o.addOwnTarget(ctx, c, &r.Spec); err != nil {
			return nil, err
		}
	}

	keyProblem, err := o.addSavedKey(ctx, c.Namespace, &r.Spec)
	if err != nil {
		return nil, err
	}

	// If signatures are verified at all, also trust the cluster's own key. An earlier RaftCluster of this name may have
	// been restored from the same source, and then have signed its own backups with the same Secret.
	own := c.Status.Signing.PublicKey
	if own != "" && len(r.Spec.PublicKeys) > 0 && !slices.Contains(r.Spec.PublicKeys, own) {
		r.Spec.PublicKeys = append(r.Spec.PublicKeys, own)
	}

	// The digest is a hash of every input that affects the restore Job. When it changes, the planner replaces the Job.
	inputs := []any{
		r.Spec, c.RestoresByDefault(), ownIdentity(c), c.Spec.Storage.Size, c.Spec.Resources, c.Spec.Image,
		c.Spec.PodTemplate, c.Spec.JobPodTemplate, c.Spec.ServiceAccountName, c.Spec.ServiceAccountTemplate,
		c.Spec.Storage.StorageClassName, c.Spec.CommonMetadata,
	}
	text, _ := json.Marshal(inputs) // API types can always be encoded
	r.Digest = fmt.Sprintf("%.8x", sha256.Sum256(text))

	if r.Spec.From == nil && r.Spec.BackupName != "" {
		// Add the RaftBackup only after computing the digest, so that deleting it does not stop a running Job.
		r.Problem = o.addBackup(ctx, c.Namespace, &r.Spec)
	}
	r.Problem = cmp.Or(r.Problem, keyProblem)
	r.Spec.IdentitySecretName = cmp.Or(r.Spec.IdentitySecretName, ownIdentity(c))
	return r, nil
}

// ownIdentity returns the name of the Secret that decrypts the cluster's own backups, or "" if there is none.
func ownIdentity(c *api.RaftCluster) api.ObjectName {
	if c.Spec.Backup == nil {
		return ""
	}
	return c.Spec.Backup.Encryption.Identity()
}

// addOwnTarget fills in the location and public keys of r from spec.backup. If the restore must wait, problem explains
// why.
func (o Observer) addOwnTarget(ctx context.Context, c *api.RaftCluster, r *api.RestoreSpec) (problem string, _ error) {
	b, key := c.Spec.Backup, c.Status.Signing
	if b == nil {
		return "the restore has no source: set its from or backupName field, or configure spec.backup", nil
	}

	r.From = b.Target.DirectoryOf(c.Namespace, c.Name)
	if b.Signing == nil {
		return o.addSurvivingKey(ctx, c, r)
	}

	if key.PublicKey == "" { // without the key, the restore would accept forged backups
		return "the signatures cannot be verified: " + cmp.Or(key.Problem, "the signing key has not been read yet"), nil
	}
	r.PublicKeys = slices.Concat(r.PublicKeys, b.Signing.PreviousPublicKeys, []api.PublicKey{key.PublicKey})
	return "", nil
}

// addSurvivingKey is for a cluster whose spec configures no signing. An earlier cluster of the same name may still have
// signed its backups. If that cluster's signing key still exists, addSurvivingKey adds the public key to r.
//
// A failed API request is returned as an error, not as a problem. With a problem, the restore's digest would be
// computed without the key, and the changed digest would stop a running Job.
func (o Observer) addSurvivingKey(
	ctx context.Context, c *api.RaftCluster, r *api.RestoreSpec,
) (problem string, _ error) {
	key, err := secrets.SurvivingKey(ctx, o.Live, c)
	if errors.Is(err, secrets.ErrInvalidKey) {
		return "the signatures cannot be verified: " + err.Error(), nil
	}

	if key != "" && !slices.Contains(r.PublicKeys, key) {
		r.PublicKeys = append(r.PublicKeys, key)
	}
	return "", err
}

// addSavedKey replaces r.SigningSecretName, if it is set, by the public key of that Secret. The Job then never sees the
// private key, and an in-place restore, which records r when it begins, no longer needs the Secret.
func (o Observer) addSavedKey(ctx context.Context, namespace string, r *api.RestoreSpec) (problem string, _ error) {
	if r.SigningSecretName == "" {
		return "", nil
	}
	if r.File != "" {
		return "restore.file has no signature that could be verified: remove signingSecretName", nil
	}

	key, problem, err := secrets.SavedKey(ctx, o.Live, namespace, r.SigningSecretName)
	if err != nil {
		return "", err
	}
	if problem != "" {
		return "the signatures cannot be verified: " + problem, nil
	}

	r.SigningSecretName = ""
	if !slices.Contains(r.PublicKeys, key) {
		r.PublicKeys = append(r.PublicKeys, key)
	}
	return "", nil
}

// addBackup fills in r from the RaftBackup that r.BackupName refers to. If it cannot, problem explains why.
func (o Observer) addBackup(ctx context.Context, namespace string, r *api.RestoreSpec) (problem string) {
	b := &api.RaftBackup{}
	if err := o.Live.Get(ctx, types.NamespacedName{Namespace: namespace, Name: string(r.BackupName)}, b); err != nil {
		return fmt.Sprintf("cannot read RaftBackup %s: %v; correct the restore's backupName, "+
			"or set its from field to the location of the backup", r.BackupName, err)
	}
	if !meta.IsStatusConditionTrue(b.Status.Conditions, api.BackupComplete) || b.Status.Target == nil {
		return fmt.Sprintf("RaftBackup %s is not complete: wait for it, or choose another one", b.Name)
	}

	r.From = b.Status.Target.DirectoryOf(namespace, b.Spec.ClusterName)
	r.SourceClusterID = api.ID(b.Status.ClusterID)
	r.Branch = cmp.Or(r.Branch, b.Status.Branch)
	r.IdentitySecretName = cmp.Or(r.IdentitySecretName, b.Spec.Encryption.Identity())
	if key := b.Status.PublicKey; key != "" {
		r.PublicKeys = append(r.PublicKeys, key)
	}
	return ""
}

// migration returns the migration that the spec requests, with the credentials from the migration's Secret.
func (o Observer) migration(ctx context.Context, c *api.RaftCluster) *model.Migration {
	spec, secret := c.Spec.Bootstrap.Migration, &corev1.Secret{}
	if spec.SecretName != "" {
		err := o.Live.Get(ctx, types.NamespacedName{Namespace: c.Namespace, Name: string(spec.SecretName)}, secret)
		if err != nil {
			return &model.Migration{
				Problem: fmt.Sprintf("cannot read Secret %s: %v; create it, "+
					"or correct spec.bootstrap.migration.secretName", spec.SecretName, err),
			}
		}
	}

	return &model.Migration{
		CutOver: spec.CutOver,
		Source: &admin.Source{
			Endpoints: spec.Endpoints,
			CA:        secret.Data["ca.crt"],
			Cert:      secret.Data[corev1.TLSCertKey],
			Key:       secret.Data[corev1.TLSPrivateKeyKey],
			User:      string(secret.Data[corev1.BasicAuthUsernameKey]),
			Password:  string(secret.Data[corev1.BasicAuthPasswordKey]),

			AcceptAuthBypass: spec.AcceptAuthBypass,
		},
	}
}

// missingArchiveSecret returns the name of a missing Secret that the archive needs, if archiving is failing. Otherwise
// it returns "". The operator looks this up because the leader can report only that a file is missing.
func (o Observer) missingArchiveSecret(ctx context.Context, s *Observation) string {
	c := s.Cluster
	leader, ok := s.Seen.Leader()
	failing := ok && leader.Report.Archive != nil && leader.Report.Archive.Problem != ""
	if !failing || !c.Archives() {
		return ""
	}

	names := []string{resource.SigningSecretName(c)}
	if s3 := c.Spec.Backup.Target.S3; s3 != nil {
		names = append(names, string(s3.CredentialsSecretName), string(s3.CASecretName))
	}
	if azure := c.Spec.Backup.Target.Azure; azure != nil {
		names = append(names, string(azure.CredentialsSecretName), string(azure.CASecretName))
	}

	for _, name := range names {
		if name != "" && s.Secrets.IsMissing(ctx, name) {
			return name
		}
	}
	return ""
}
