//go:build invariants || race

package invariants

// Enabled is set in builds that check invariants.
const Enabled = true
