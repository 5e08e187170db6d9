package main

import (
	"errors"
	"fmt"
	"os"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
)

// terminationLog is the file from which Kubernetes reads a container's termination message. The path is not a flag,
// because changing the Pod template would restart all members, and earlier images would reject the flag.
const terminationLog = "/dev/termination-log"

// reportRefusedData writes an admin.Termination to file if cause says that the member cannot open its data. Kubernetes
// creates the file. If it does not exist, the member is not running in a Pod, and nothing is written.
func reportRefusedData(file string, cause error) error {
	refusal, isRefusal := errors.AsType[node.DataError](cause)
	if !isRefusal {
		return nil
	}
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) {
		return nil
	}

	message := admin.Termination{DataRefused: refusal.Error()}.Encode()
	if err := os.WriteFile(file, message, 0o600); err != nil {
		return fmt.Errorf("report the cause to the operator: %w", err)
	}
	return nil
}
