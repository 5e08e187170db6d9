package check_test

import (
	"raftsman.dev/node/nodetest/catalogtest"
	"raftsman.dev/node/nodetest/errtest"
)

type fixture = catalogtest.Fixture

const (
	testCluster = catalogtest.Cluster
	day         = catalogtest.Day
)

var must = errtest.Must
