//go:build !linux

package main

import "github.com/spf13/cobra"

// linuxCommands returns no commands: a cluster needs the namespaces and control groups of Linux.
func linuxCommands(*options) []*cobra.Command { return nil }

// kubernetesOfCluster returns "", because no cluster exists.
func (o *options) kubernetesOfCluster() (string, error) { return "", nil }
