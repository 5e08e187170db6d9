// Package shell quotes arguments for commands that are suggested in messages, so that users can paste them into a
// shell.
package shell
