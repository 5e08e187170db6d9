package members

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// FaultState is the state of the faults of a Volume.
type FaultState struct {
	PowerCut     bool
	FailedWrites int
	// LostSectors and KeptSectors count the unflushed sectors of all power cuts so far.
	LostSectors int
	KeptSectors int
}

// NewFaultyVolume is NewVolume for a disk with a volatile write cache, where a write is durable only after a flush.
// Only such a volume supports the methods in this file.
func NewFaultyVolume(scratch, fileSystem string, bytes int64, seed uint64) (*Volume, error) {
	return newVolume(scratch, fileSystem, bytes, volumeRequest{EnableFaults: &seed})
}

// Faults returns the state of the faults.
func (v *Volume) Faults() (FaultState, error) {
	reply, err := v.exchange(volumeRequest{})
	return reply.Faults, err
}

// CutPower cuts the power just before the n-th flush from now, or at once if n is 0. From then on, writes and flushes
// hang, so that no process can react to the cut. The caller must then send SIGKILL to all users of the volume, call
// Drain, wait for their exit, and call RestorePower.
func (v *Volume) CutPower(n int) error { return v.inject(faultRequest{CutAtFlush: &n}) }

// Drain lets writes and flushes return after a power cut, because a process cannot exit while it waits for them. None
// of them has a lasting effect. Drain also cancels a power cut that has not happened yet.
func (v *Volume) Drain() error { return v.inject(faultRequest{Drain: true}) }

// RestorePower mounts the volume as it was at the power cut, without a random subset of its unflushed sectors.
func (v *Volume) RestorePower() error { return v.injectUnmounted(faultRequest{RestorePower: true}) }

// FailWrite makes the next write that contains these bytes fail with EIO.
func (v *Volume) FailWrite(containing []byte) error {
	return v.inject(faultRequest{FailWrite: containing})
}

// DamageBlock zeroes the 4 KiB block that holds an offset of a file. If unreadable is set, reads of that block fail
// with EIO until it is written again. No process may use the volume.
func (v *Volume) DamageBlock(path string, offset int64, unreadable bool) error {
	block, err := deviceBlock(path, offset)
	if err != nil {
		return fmt.Errorf("find offset %d of %s on its device: %w", offset, path, err)
	}
	return v.injectUnmounted(faultRequest{DamageAt: new(block * sectorBytes), Unreadable: unreadable})
}

// deviceBlock returns the number of the block that holds an offset of a file.
func deviceBlock(path string, offset int64) (int64, error) {
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()

	const fibmap = 1 // FIBMAP in linux/fs.h
	block := int32(offset / sectorBytes)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, file.Fd(), fibmap, uintptr(unsafe.Pointer(&block))); errno != 0 {
		return 0, errno
	}
	if block == 0 {
		return 0, errors.New("the file has no data there")
	}
	return int64(block), nil
}

func (v *Volume) inject(fault faultRequest) error {
	_, err := v.exchange(volumeRequest{Fault: &fault})
	return err
}

// injectUnmounted injects a fault that changes the content of the device, which the page cache would hide.
func (v *Volume) injectUnmounted(fault faultRequest) error {
	dir := v.dir
	if err := v.Unmount(); err != nil {
		return err
	}
	if err := v.inject(fault); err != nil {
		return err
	}
	return v.Mount(dir)
}
