//go:build !linux

package process

// disableHugePages does nothing, because only Linux has transparent huge pages.
func disableHugePages() {}
