package watch

import "raftsman.dev/node/store/auth"

// keys returns the range that a request watches. As in etcd, the empty key stands for the lowest one.
func (r *Request) keys() auth.Range {
	if len(r.Key) == 0 {
		return auth.RangeOf([]byte{0}, r.End)
	}
	return auth.RangeOf(r.Key, r.End)
}

func (r *Request) authorize() error {
	if r.Authorize == nil {
		return nil
	}
	return r.Authorize(r.keys())
}

// cancelIfDeniedLocked cancels a watcher that may no longer read its keys, and reports whether it did. Events that are
// already queued are still sent: they are older than the loss of the permission.
func (s *Stream) cancelIfDeniedLocked(w *watcher) bool {
	err := w.authorize()
	if err != nil {
		s.endLocked(w, Response{Revision: s.hub.revision(), Err: err}, false)
		s.hub.enqueue(func(p *pump) { p.remove(w) })
	}
	return err != nil
}

// cancelDenied checks all watchers after a change of users or roles, so that those without events are canceled, too.
func (p *pump) cancelDenied() {
	for _, s := range p.hub.streams() {
		s.mu.Lock()
		for _, w := range s.mu.watchers {
			if !w.ended {
				s.cancelIfDeniedLocked(w)
			}
		}
		s.mu.Unlock()
	}
}
