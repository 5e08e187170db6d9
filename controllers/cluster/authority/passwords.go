package authority

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/crypto/bcrypt"

	"raftsman.dev/api/textfile"
	"raftsman.dev/controllers/cluster/model"
)

const (
	// maxPasswordBytes is the longest password that bcrypt accepts.
	maxPasswordBytes = 72
	// hashesPerStep limits how many passwords one reconcile hashes, because each hash takes about 0.1 s of CPU time.
	hashesPerStep = 4
)

// password holds the bcrypt hash of a user's password. The hash is stored instead of recomputed, because its salt is
// random, and a different hash of the same password would invalidate the user's tokens.
type password struct {
	Hash string `json:"hash"`
	// Check is a fast hash that detects a changed password without the cost of bcrypt. It is stored only in the State,
	// and anyone who can read the State has full access anyway.
	Check []byte `json:"check"`
}

func checkOf(hash string, text []byte) []byte {
	sum := sha256.Sum256(append([]byte(hash), text...))
	return sum[:]
}

func (p password) matches(text []byte) bool { return bytes.Equal(p.Check, checkOf(p.Hash, text)) }

// passwords returns the usable passwords of spec.access by user name, and an error for each unusable password.
func (in Input) passwords() (map[string][]byte, []error) {
	sources := in.Cluster.Passwords()
	usable := map[string][]byte{}
	var errs []error

	for _, user := range slices.Sorted(maps.Keys(sources)) {
		name, key := string(sources[user].SecretName), string(sources[user].Key)
		data, exists := in.UserSecrets[name]
		field := fmt.Sprintf("the password of %s from spec.access", user)

		text, hasKey := data[key]
		switch {
		case !exists:
			errs = append(errs, in.unusable(name, field, errMissing))
		case !hasKey:
			cause := fmt.Errorf("it has no key %s: add it, or set password.key", key)
			errs = append(errs, in.unusable(name, field, cause))
		case len(text) == 0 || len(text) > maxPasswordBytes:
			cause := fmt.Errorf("its key %s must hold 1 to %d bytes", key, maxPasswordBytes)
			errs = append(errs, in.unusable(name, field, cause))
		default:
			usable[user] = text
		}
	}

	return usable, errs
}

// outdatedPasswords returns the users whose stored hash is missing or was computed from a different password.
func (s *State) outdatedPasswords(usable map[string][]byte) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(usable)), func(user string) bool {
		return s.Passwords[user].matches(usable[user])
	})
}

// hashPasswords hashes new and changed passwords. While a user's password Secret is unusable, the user keeps the
// previous password.
func (s *State) hashPasswords(in Input) error {
	next := map[string]password{}
	for user := range in.Cluster.Passwords() {
		if p, exists := s.Passwords[user]; exists {
			next[user] = p
		}
	}

	usable, _ := in.passwords() // describePasswords reports the errors
	outdated := s.outdatedPasswords(usable)
	for _, user := range outdated[:min(len(outdated), hashesPerStep)] {
		hash, err := bcrypt.GenerateFromPassword(usable[user], bcrypt.DefaultCost)
		if err != nil {
			return fmt.Errorf("hash the password of %s: %w", user, err)
		}
		next[user] = password{Hash: string(hash), Check: checkOf(string(hash), usable[user])}
	}

	s.Passwords = next
	return nil
}

// describePasswords adds the stored hashes to t, and reports passwords that are unusable or not hashed yet.
func (s *State) describePasswords(in Input, t *model.TLS) {
	t.Passwords.Hashes = map[string]string{}
	for user := range in.Cluster.Passwords() {
		t.Passwords.Hashes[user] = s.Passwords[user].Hash
	}

	usable, errs := in.passwords()
	if outdated := s.outdatedPasswords(usable); len(outdated) > 0 {
		t.Pending = fmt.Sprintf("hashing the password of %s", outdated[0])
		t.Passwords.Problem = t.Pending
	}
	if len(errs) > 0 {
		reportSecretErrors(t, errs...)
		t.Passwords.Problem = t.Status.Problem
	}

	// Applications that read the same Secret send every byte of it, so trimming the password would lock them out.
	for _, user := range slices.Sorted(maps.Keys(usable)) {
		if textfile.Value(usable[user]) != string(usable[user]) {
			t.Warn(fmt.Sprintf("the password of %s includes a newline, a surrounding space or a byte order mark, "+
				"which clients must send too: if that is unintended, correct Secret %s",
				user, in.Cluster.Passwords()[user].SecretName))
		}
	}
}
