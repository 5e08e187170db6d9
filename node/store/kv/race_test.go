//go:build race

package kv

// cutEvery reduces the number of simulated losses of power: with the race detector, Pebble runs additional checks,
// which take ten times as long.
const cutEvery = 4
