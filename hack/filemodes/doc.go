// Package filemodes lets a test see the errors of missing file permissions, even if it runs as root. It works only on
// Linux.
package filemodes
