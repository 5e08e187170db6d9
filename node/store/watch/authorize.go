package watch

import "raftsman.dev/node/store/auth"

// keys returns the watched key range. As in etcd, an empty Key stands for the lowest key.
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

// cancelIfDeniedLocked cancels w if its user may no longer read the watched keys, and reports whether it did. Events
// that are already queued are still sent, because they were written before the permission was revoked.
func (s *Stream) cancelIfDeniedLocked(w *watcher) bool {
	err := w.authorize()
	if err != nil {
		s.endLocked(w, Response{Revision: s.hub.revision(), Err: err}, false)
		s.hub.enqueue(func(p *pump) { p.remove(w) })
	}
	return err != nil
}

// cancelDenied cancels all watchers that have lost their read permission. It runs after users or roles have changed, so
// that idle watchers are canceled as well.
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
