package catalog_test

import (
	"raftsman.dev/node/nodetest/catalogtest"
	"raftsman.dev/node/nodetest/errtest"
)

type fixture = catalogtest.Fixture

const (
	testCluster  = catalogtest.Cluster
	otherCluster = catalogtest.OtherCluster
	thirdCluster = catalogtest.ThirdCluster
	day          = catalogtest.Day
)

var must = errtest.Must
