package scenarios

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/hack/docpage"
)

// section is a heading of a page in docs/.
type section struct{ page, heading string }

// The sections whose commands the scenarios run.
var (
	docInstall     = section{"get-started/kubernetes.md", "Install the operator"}
	docCreate      = section{"get-started/kubernetes.md", "Create a cluster"}
	docWrite       = section{"get-started/kubernetes.md", "Write a key"}
	docCredentials = section{"guides/backup.md", "Store the credentials"}
	docPublicKey   = section{"guides/backup.md", "Save the public key"}
	docBackup      = section{"guides/backup.md", "Take an on-demand backup"}
	docSchedule    = section{"guides/backup.md", "Schedule backups"}
	docArchive     = section{"guides/backup.md", "Configure the backup target"}
	docSaveKit     = section{"guides/recovery.md", "Save a disaster kit"}
	docDisaster    = section{"guides/recovery.md", "After a disaster"}
	docCopy        = section{"guides/migration.md", "Start copying the data"}
	docCutOver     = section{"guides/migration.md", "Cut over"}
	docMigrated    = section{"guides/migration.md", "Clean up"}
	docMoveCopy    = section{"guides/migration.md", "1. Create the new cluster"}
	docMoveCutOver = section{"guides/migration.md", "2. Cut over to the new cluster"}
	docMoveSwitch  = section{"guides/migration.md", "3. Switch the clients"}
	docMoveCheck   = section{"guides/migration.md", "4. Check the new cluster"}
	docMoveCleanUp = section{"guides/migration.md", "5. Delete the old cluster"}
	docMoveBack    = section{"guides/migration.md", "Roll back a move"}
	docRecover     = section{"guides/recovery.md", "Recover the cluster"}
	docAcceptLoss  = section{"guides/recovery.md", "If the recovery is rejected"}
	docLook        = section{"guides/recovery.md", "1. Choose the survivor"}
	docPlan        = section{"guides/recovery.md", "2. Request a plan"}
	docConfirm     = section{"guides/recovery.md", "3. Confirm the plan"}
	docSalvage     = section{"guides/damaged-data.md", "On Kubernetes"}
)

// The sections of the guide to restores.
var (
	docRestoreInPlace = section{"guides/restore.md", "Restore the cluster"}
	docSkipTrial      = section{"guides/restore.md", "Restore without a trial"}
	docUndoRestore    = section{"guides/restore.md", "Undo the restore"}
	docRehearse       = section{"guides/restore.md", "Test your backups with a clone"}
	docCancelRestore  = section{"guides/restore.md", "Cancel the restore"}
	docRestoreByHand  = section{"guides/restore.md", "Restore without the plugin"}
	docRestore        = section{"guides/restore.md", "Restore into a new cluster"}
)

// The sections about Azure Blob Storage.
var (
	docAzureCredentials = section{"guides/object-stores.md", "Store the Azure credentials"}
	docAzureArchive     = section{"guides/object-stores.md", "Configure the Azure backup target"}
	docAzureRestore     = section{"guides/object-stores.md", "Restore from Azure"}
)

// The sections of the guides to network policies and certificates.
var (
	docEgress              = section{"guides/customize.md", "If you have a default-deny policy"}
	docRequestCertificates = section{"guides/tls.md", "Request certificates from cert-manager"}
	docUseCertificates     = section{"guides/tls.md", "Configure the cluster to use the certificates"}
	docRenewCA             = section{"guides/tls.md", "1. Trust both CAs"}
	docReissue             = section{"guides/tls.md", "2. Reissue the certificates"}
)

// The sections about stored backups.
var (
	docProven       = section{"guides/backup.md", "Prove that point-in-time recovery works"}
	docVerify       = section{"guides/backup.md", "Test a restore on demand"}
	docSavedKey     = section{"guides/restore.md", "Verify signatures with a saved signing key"}
	docRestorable   = section{"guides/backup.md", "Find out which times you can restore"}
	docDeleteBackup = section{"guides/backup.md", "Delete old backups"}
)

// The sections of the guide to access.
var (
	docCopySecret = section{"guides/access.md", "Copy the Secret with kubernetes-replicator"}
	docDenied     = section{"guides/access.md", "Find out which key or prefix was denied (permission denied)"}
)

// The sections of the guide that undoes a mistake.
var (
	docUndoWho      = section{"guides/undo.md", "Find out who deleted the keys"}
	docUndoFind     = section{"guides/undo.md", "Find the revision"}
	docUndo         = section{"guides/undo.md", "Revert"}
	docUndoByTime   = section{"guides/undo.md", "Revert to a point in time"}
	docUndoCheck    = section{"guides/undo.md", "Check the result"}
	docUndoCopy     = section{"guides/undo.md", "Restore a copy"}
	docUndoFromCopy = section{"guides/undo.md", "Revert from the copy"}
	docUndoCleanUp  = section{"guides/undo.md", "Delete the copy"}

	docUndoNamespace   = section{"guides/undo.md", "Recover a deleted Kubernetes namespace"}
	docUndoFromArchive = section{"guides/undo.md", "If the deletion is compacted"}
)

// commandsOf returns the commands of a page by their heading.
func commandsOf(t *testing.T, page string) map[string]string {
	t.Helper()
	commands, err := docpage.Scripts(filepath.Join("../../../docs", page))
	if err != nil {
		t.Fatal(err)
	}
	return commands
}

// TestDocumentedCommandsRun needs no cluster. It checks that these sections exist, and that their pages have no other
// block with a kubectl command.
func TestDocumentedCommandsRun(t *testing.T) {
	run := []section{
		docRestoreInPlace, docUndoRestore, docRehearse, docCancelRestore, docRestoreByHand, docSkipTrial, docRecover,
		docUndoWho, docUndoFind, docUndo, docUndoCheck, docUndoCopy, docUndoFromCopy, docUndoCleanUp,
		docCredentials, docPublicKey, docBackup, docSchedule, docArchive, docRestore, docCopy, docCutOver, docLook,
		docPlan, docConfirm, docAcceptLoss, docDisaster, docSalvage, docInstall, docCreate, docWrite,
	}
	run = append(run,
		docSaveKit, docMoveCopy, docMoveCutOver, docMoveSwitch, docMoveCheck, docMoveCleanUp,
		docMoveBack, docMigrated, docEgress, docRequestCertificates, docUseCertificates, docRenewCA, docReissue,
		docAzureCredentials, docAzureArchive, docAzureRestore, docCopySecret, docDenied, docUndoByTime,
		docRestorable, docDeleteBackup, docProven, docVerify, docSavedKey, docUndoNamespace, docUndoFromArchive)

	// These sections share a page with the sections above, but no scenario takes its commands from them.
	notRun := []section{
		{"guides/access.md", "Use a username and password"},
		{"guides/tls.md", "Enable client TLS without downtime"},
		{"guides/tls.md", "Use the same CAs in another cluster"},
		{"guides/tls.md", "Rotate the operator's CAs"},
		{"guides/tls.md", "If a private key is compromised"},
	}
	known := slices.Concat(run, notRun)

	pages := map[string]bool{}
	for _, s := range run {
		pages[s.page] = true
		if commandsOf(t, s.page)[s.heading] == "" {
			t.Errorf("docs/%s has no commands below %q", s.page, s.heading)
		}
	}

	for page := range pages {
		for heading, commands := range commandsOf(t, page) {
			if strings.Contains(commands, "kubectl") && !slices.Contains(known, section{page, heading}) {
				t.Errorf("no scenario runs the commands of %q in docs/%s", heading, page)
			}
			if slices.Contains(run, section{page, heading}) && strings.Contains("\n"+commands, "\nraftsman ") {
				t.Errorf("%q in docs/%s also has commands for use without Kubernetes: give these another heading",
					heading, page)
			}
		}
	}
}

// runDocs runs the commands of a section in the cluster's namespace, and returns their output. replace has pairs of
// a text of the example and its replacement; each text must occur.
func (c cluster) runDocs(t *testing.T, s section, replace ...string) string {
	t.Helper()
	return c.runScript(t, documentedCommands(t, s, replace...))
}

// documentedCommands returns the commands that runDocs runs.
func documentedCommands(t *testing.T, s section, replace ...string) string {
	t.Helper()
	commands := commandsOf(t, s.page)[s.heading]
	for pair := range slices.Chunk(append(replace, "kubectl", "kubectl"), 2) {
		if !strings.Contains(commands, pair[0]) {
			t.Fatalf("the commands of %q in docs/%s do not contain %q", s.heading, s.page, pair[0])
		}
	}

	return strings.NewReplacer(append(replace, "https://s3.example.com", s3URL)...).Replace(commands)
}

// runScript runs commands of the documentation in the cluster's namespace, and returns their output.
func (c cluster) runScript(t *testing.T, commands string) string {
	t.Helper()

	// The limit is for kubectl wait, whose own one is meant for real amounts of data.
	setup := fmt.Sprintf(
		"kubectl() { timeout %.0f %q -n %s \"$@\"; }; AWS_ACCESS_KEY_ID=%s; AWS_SECRET_ACCESS_KEY=%s\n",
		waitLimit.Seconds(), c.k.Kubectl, c.namespace, s3User, s3Password)
	setup += "AZURE_STORAGE_KEY=" + azureKey + "\n"

	// An export is piped or saved, so its warnings stay on stderr. Its objects are in more than one namespace.
	if strings.Contains(commands, "kubectl raft export ") {
		export := fmt.Sprintf("%q export -n %s ", c.plugin(t).path+"/kubectl-raft", c.namespace)
		commands = strings.ReplaceAll(commands, "kubectl raft export ", export)
		commands = strings.ReplaceAll(commands, "kubectl apply ", fmt.Sprintf("%q apply ", c.k.Kubectl))
	}

	// kubectl accepts no namespace before the name of a plugin. The user answers every question with yes.
	if strings.Contains(commands, "kubectl raft ") {
		setup += fmt.Sprintf("raft() { echo y | timeout %.0f %q -n %s \"$@\" 2>&1; }\n",
			waitLimit.Seconds(), c.plugin(t).path+"/kubectl-raft", c.namespace)
		commands = strings.ReplaceAll(commands, "kubectl raft ", "raft ")
	}

	out, err := c.k.Run(t.Context(), "bash", "-euc", setup+commands)
	if err != nil {
		t.Fatalf("run the documented commands: %v\n%s", err, c.describeData(t))
	}

	return out
}

// describeData returns the state of the namespace, for a failure: the suite prints only the state of the sample
// cluster.
func (c cluster) describeData(t *testing.T) string {
	objects, _ := c.k.Run(
		t.Context(), c.k.Kubectl, "get", "-n", c.namespace, "raftclusters,raftbackups,raftbackupschedules", "-o",
		`jsonpath={range .items[*]}{.metadata.name} {.status}{"\n"}{end}`)
	logs, _ := c.k.Run(t.Context(), c.k.Kubectl, "logs", "-n", c.namespace, "-l",
		"app.kubernetes.io/managed-by=raftsman-operator", "--tail=12", "--prefix", "--max-log-requests=20")
	return objects + "\n" + logs
}
