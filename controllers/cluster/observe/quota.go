package observe

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	podresource "k8s.io/component-helpers/resource"
)

// quotaExceeded begins the refusal of a quota.
const quotaExceeded = "exceeded quota: "

// fitsQuota reports whether a refusal comes from a quota which has enough room once some of it is freed, also if that
// many objects are replaced one after the other.
//
// A dry run counts an object and its predecessor together, so a quota that is exactly full refuses it. The numbers are
// only in the text, where they include what admission has added to the object:
//
//	exceeded quota: small, requested: limits.memory=2Gi,pods=1, used: limits.memory=3Gi,pods=3, limited: ...
//
// The text names only one quota. If that one is merely full, another one that is too small goes unnoticed.
func fitsQuota(refusal string, freed corev1.ResourceList, copies int32) bool {
	_, numbers, exceeded := strings.Cut(refusal, quotaExceeded)
	requested := amounts(numbers, "requested")
	used := amounts(numbers, "used")
	limited := amounts(numbers, "limited")

	for name, amount := range requested {
		growth := amount.DeepCopy()
		growth.Sub(freed[name])
		if growth.Sign() > 0 && copies > 1 {
			growth.Mul(int64(copies - 1))
			amount.Add(growth)
		}

		// The predecessor may be outside the scope of the quota.
		if others := used[name]; others.Cmp(freed[name]) > 0 {
			amount.Add(others)
			amount.Sub(freed[name])
		}
		if amount.Cmp(limited[name]) > 0 {
			return false
		}
	}
	return exceeded && len(requested) > 0
}

// amounts returns the list that follows a word in the refusal of a quota; nil if it cannot be parsed.
func amounts(refusal, word string) corev1.ResourceList {
	_, rest, _ := strings.Cut(refusal, ", "+word+": ")
	text, _, _ := strings.Cut(rest, ", ")

	list := corev1.ResourceList{}
	for entry := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(entry, "=")
		amount, err := quantity.ParseQuantity(value)
		if err != nil {
			return nil
		}
		list[corev1.ResourceName(name)] = amount
	}
	return list
}

// podUsage returns what quotas count for a Pod, which may be nil.
func podUsage(p *corev1.Pod) corev1.ResourceList {
	if p == nil {
		return nil
	}
	one := quantity.MustParse("1")
	usage := corev1.ResourceList{"count/pods": one}
	if p.Status.Phase == corev1.PodFailed || p.Status.Phase == corev1.PodSucceeded {
		return usage
	}

	usage[corev1.ResourcePods] = one
	for name, amount := range podresource.PodRequests(p, podresource.PodResourcesOptions{}) {
		usage[name] = amount
		usage["requests."+name] = amount
	}
	for name, amount := range podresource.PodLimits(p, podresource.PodResourcesOptions{}) {
		usage["limits."+name] = amount
	}
	return usage
}

// claimUsage returns what quotas count for a claim, which may be nil.
func claimUsage(c *corev1.PersistentVolumeClaim) corev1.ResourceList {
	if c == nil {
		return nil
	}
	prefixes := []corev1.ResourceName{""}
	if class := c.Spec.StorageClassName; class != nil {
		prefixes = append(prefixes, corev1.ResourceName(*class+".storageclass.storage.k8s.io/"))
	}

	one := quantity.MustParse("1")
	usage := corev1.ResourceList{"count/persistentvolumeclaims": one}
	for _, prefix := range prefixes {
		usage[prefix+corev1.ResourcePersistentVolumeClaims] = one
		usage[prefix+corev1.ResourceRequestsStorage] = RequestedSize(c)
	}
	return usage
}
