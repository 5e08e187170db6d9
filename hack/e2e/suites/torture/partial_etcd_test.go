//go:build linux

package torture

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"sync"
)

const (
	// etcdFile has a line for each stored run of a fixed row on etcd.
	etcdFile = "testdata/partial-etcd.jsonl"
	etcdRuns = 3
)

// storedRun is a line of etcdFile.
type storedRun struct {
	Row string
	figures
}

// column is etcd's stored runs.
type column struct {
	file string
	mu   sync.Mutex
	runs map[string][]figures // by the name of the row, oldest first
}

func readColumn(file string) (*column, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	c := &column{file: file, runs: map[string][]figures{}}
	for line := range bytes.Lines(text) {
		var run storedRun
		if err := json.Unmarshal(line, &run); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		c.runs[run.Row] = append(c.runs[run.Row], run.figures)
	}
	return c, nil
}

// add stores a run, in place of the oldest if the row is complete. It writes the file at once, so an interrupted
// recording keeps its results. Rows that no longer exist are dropped.
func (c *column) add(name string, f figures) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	runs := append(c.runs[name], f)
	c.runs[name] = runs[max(len(runs)-etcdRuns, 0):]

	var text bytes.Buffer
	for _, r := range fixedRows() {
		for _, run := range c.runs[r.name] {
			if err := json.NewEncoder(&text).Encode(storedRun{Row: r.name, figures: run}); err != nil {
				return err
			}
		}
	}
	return os.WriteFile(c.file, text.Bytes(), 0o644)
}
