// Dashboards writes the Grafana dashboards of the chart into a directory. `make generate` runs it.
//
// Every query must have an answer on a healthy cluster, because an empty panel looks like a broken one.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: dashboards DIRECTORY")
		os.Exit(2)
	}

	for _, b := range []board{fleet(), cluster()} {
		if err := write(os.Args[1], b); err != nil {
			fmt.Fprintf(os.Stderr, "dashboard %s: %v\n", b.uid, err)
			os.Exit(1)
		}
	}
}

func write(dir string, b board) error {
	built, err := b.build()
	if err != nil {
		return err
	}

	text, err := json.MarshalIndent(built, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, b.uid+".json"), append(text, '\n'), 0o644)
}
