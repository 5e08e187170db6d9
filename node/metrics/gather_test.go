package metrics

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// TestOverlappingScrapesShareValues checks that a scrape gathers new values unless a recent scrape is still in
// progress.
func TestOverlappingScrapesShareValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gathered := 0
		s := &sharingGatherer{from: prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
			gathered++
			return nil, nil
		})}

		// startScrape starts a scrape and checks the total number of gathers. Calling the result ends the scrape.
		startScrape := func(when string, want int) (done func()) {
			t.Helper()
			_, done, err := s.Gather()
			if err != nil {
				t.Errorf("%s: Gather: error = %v, want nil", when, err)
			}
			if gathered != want {
				t.Errorf("%s: gathered %d times, want %d", when, gathered, want)
			}
			return done
		}

		// The values of a finished scrape are not reused, but those of a running scrape are.
		endFirst := startScrape("at first", 1)
		endFirst()
		endOld := startScrape("after a complete scrape", 2)
		endOverlapping := startScrape("during another scrape", 2)
		endOverlapping()

		// The running scrape becomes too old to share. When it ends, it must not discard the newer scrape's values.
		<-time.After(2 * sharedFor)
		startScrape("during an old scrape", 3)
		endOld()
		startScrape("after the end of the old scrape", 3)
	})
}
