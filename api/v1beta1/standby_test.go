package v1beta1

import "testing"

func TestConfirmationMustNameTheCluster(t *testing.T) {
	for _, test := range []struct {
		clusterID, value, want string
		detaches               bool
	}{
		{clusterID: "c1", value: "c1/first", want: "c1/first"},
		{clusterID: "c1", value: "c1/first/detach", want: "c1/first", detaches: true},
		{clusterID: "c2", value: "c1/first/detach"},
		{clusterID: "c1", value: "yes"},
		{value: "/first"},
	} {
		c := &RaftCluster{Status: RaftClusterStatus{ClusterID: test.clusterID}}
		c.Annotations = map[string]string{AnnotationConfirmPromotion: test.value}
		if got, detaches := c.PromotionConfirmation(); got != test.want || detaches != test.detaches {
			t.Errorf("%+v: PromotionConfirmation = %q, %t", test, got, detaches)
		}
	}
}
