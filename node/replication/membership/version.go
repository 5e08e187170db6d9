package membership

import (
	"fmt"

	"raftsman.dev/node/store/auth"
)

// CheckAuthSupported returns an error if a change of users or roles must not be proposed, because a member of version 0.1.0
// would stop at it. Only the first change is checked: later ones must also work while a member is down.
func (s *Service) CheckAuthSupported(now *auth.State) error {
	if old := s.Transport.OldMembers(); now.IsNew() && len(old) > 0 {
		return fmt.Errorf("member %s is unreachable or runs a version without users and roles: start or upgrade it, then retry", s.Runner.Status().Name(old[0]))
	}
	return nil
}
