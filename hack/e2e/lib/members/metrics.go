package members

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
)

// maxPage is the maximum size of an HTTP response, in bytes.
const maxPage = 64 << 20

// Get returns the HTTP page at url.
func Get(ctx context.Context, url string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}

	text, err := io.ReadAll(io.LimitReader(response.Body, maxPage))
	if err == nil && response.StatusCode != http.StatusOK {
		err = errors.New(response.Status)
	}
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return nil, fmt.Errorf("%s: %w", url, err)
	}

	return text, nil
}

// Metrics returns the values of the named metrics of a member. address is the address of its metrics port (host:port).
func Metrics(ctx context.Context, address string, names ...string) ([]float64, error) {
	text, err := Get(ctx, "http://"+address+"/metrics")
	if err != nil {
		return nil, err
	}
	values, err := parseMetrics(string(text), names...)
	if err != nil {
		return nil, fmt.Errorf("metrics of %s: %w", address, err)
	}
	return values, nil
}

// parseMetrics returns the values of the named metrics in Prometheus' text format. It adds up the values of all labels.
// "a|b" names a metric that versions of a program export under different names.
func parseMetrics(text string, names ...string) ([]float64, error) {
	sums := make([]float64, len(names))
	for i, name := range names {
		series := regexp.MustCompile(`(?m)^(?:`+name+`)(?:{.*})? +(\S+)`).FindAllStringSubmatch(text, -1)
		if series == nil {
			return nil, fmt.Errorf("no metric %s", name)
		}
		for _, line := range series {
			value, err := strconv.ParseFloat(line[1], 64)
			if err != nil {
				return nil, fmt.Errorf("metric line %q: %w", line[0], err)
			}
			sums[i] += value
		}
	}
	return sums, nil
}
