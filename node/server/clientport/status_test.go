package clientport

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSizeIsMeasuredAgainWhenItIsOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var measurements int64
		size := recentSize{measure: func() int64 {
			measurements++
			return measurements
		}}

		// Each request follows the previous one by two thirds of the maximum age.
		for i, want := range []int64{1, 1, 2, 2, 3} {
			if got := size.get(); got != want {
				t.Errorf("request %d got measurement %d, want %d", i, got, want)
			}
			<-time.After(maxSizeAge * 2 / 3)
		}
	})
}
