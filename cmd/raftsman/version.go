package main

// version is the release that this source is, or will become. The Makefile reads it from here, and a test compares it
// with the chart.
//
// It does not come from the build information: that is missing in a build without Git, and between releases it is a
// pseudo-version, which matches no image and no chart. It is a variable so that the end-to-end tests can link another
// version (-X main.version=...) to test upgrades.
var version = "0.2.0"
