//go:build !race

package kv

// cutEvery is the number of disk changes between two simulated losses of power.
const cutEvery = 1
