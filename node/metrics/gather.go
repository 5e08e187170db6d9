package metrics

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// sharedFor is how long after a scrape has started other scrapes may reuse its values.
const sharedFor = time.Second

// sharingGatherer lets overlapping scrapes share one copy of the gathered values, which take about a megabyte. Without
// it, anyone who can connect could exhaust the memory by starting a thousand scrapes and reading none of them.
type sharingGatherer struct {
	from prometheus.Gatherer

	mu     sync.Mutex
	newest *gathered // nil while no scrape is using it
}

type gathered struct {
	families []*dto.MetricFamily
	err      error
	at       time.Time
	scrapes  int // number of scrapes that are using these values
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
