package metrics

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// sharedFor is how long further scrapes may join one that is in progress.
const sharedFor = time.Second

// sharingGatherer lets scrapes that overlap share their values, which take about a megabyte. Anyone who can connect can
// begin a thousand scrapes, and read none of them.
type sharingGatherer struct {
	from prometheus.Gatherer

	mu     sync.Mutex
	newest *gathered // nil while no scrape uses it
}

type gathered struct {
	families []*dto.MetricFamily
	err      error
	at       time.Time
	scrapes  int // that use it
}

// Gather implements prometheus.TransactionalGatherer.
func (s *sharingGatherer) Gather() (families []*dto.MetricFamily, done func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.newest == nil || time.Since(s.newest.at) > sharedFor {
		families, err := s.from.Gather()
		s.newest = &gathered{families: families, err: err, at: time.Now()}
	}

	g := s.newest
	g.scrapes++
	return g.families, func() { s.release(g) }, g.err
}

func (s *sharingGatherer) release(g *gathered) {
	s.mu.Lock()
	defer s.mu.Unlock()

	g.scrapes--
	if g.scrapes == 0 && s.newest == g {
		s.newest = nil
	}
}
