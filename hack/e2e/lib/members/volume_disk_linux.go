package members

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
)

// sectorBytes is the unit that a power cut keeps or loses, and the block size of the file systems. With sectors of 512
// bytes, a power cut occasionally breaks the file system itself. The unit tests of the log cover that size.
const sectorBytes = 4096

// faultRequest is one of the faults of volume_faults_linux.go, on its way to the server.
type faultRequest struct {
	CutAtFlush   *int
	Drain        bool
	RestorePower bool
	FailWrite    []byte
	DamageAt     *int64
	Unreadable   bool // with DamageAt
}

// faultyDisk is the content of a volume with a volatile write cache. Each write changes the data at once, and is
// remembered until the next flush, so that a power cut can undo it.
type faultyDisk struct {
	mu    sync.Mutex
	data  []byte
	rng   *rand.Rand
	state FaultState

	unflushed  []sectorWrite
	cutAtFlush int           // counts down; 0 if no power cut is scheduled
	hanging    chan struct{} // not nil between a power cut and Drain
	failWrite  []byte
	unreadable map[int64]bool // by the offset of the sector
}

// sectorWrite is the part of a write that lies in one sector.
type sectorWrite struct {
	at       int64
	before   []byte
	after    []byte
	afterCut bool
}

func newFaultyDisk(data []byte, seed uint64) *faultyDisk {
	return &faultyDisk{
		data:       data,
		rng:        rand.New(rand.NewPCG(seed, 0)),
		unreadable: map[int64]bool{},
	}
}

// inject applies a fault, unless it is nil, and returns the new state.
func (d *faultyDisk) inject(fault *faultRequest) FaultState {
	d.mu.Lock()
	defer d.mu.Unlock()

	switch {
	case fault == nil:
	case fault.CutAtFlush != nil:
		d.cutAtFlush = *fault.CutAtFlush
		if d.cutAtFlush == 0 {
			d.cutPower()
		}
	case fault.Drain:
		d.cutAtFlush = 0
		if d.hanging != nil {
			close(d.hanging)
			d.hanging = nil
		}
	case fault.RestorePower:
		d.restorePower()
	case fault.FailWrite != nil:
		d.failWrite = fault.FailWrite
	case fault.DamageAt != nil:
		clear(d.data[*fault.DamageAt:][:sectorBytes])
		if fault.Unreadable {
			d.unreadable[*fault.DamageAt] = true
		}
	}
	return d.state
}

func (d *faultyDisk) cutPower() {
	if !d.state.PowerCut {
		d.state.PowerCut = true
		d.hanging = make(chan struct{})
	}
}

// restorePower undoes all unflushed writes, and repeats a random subset of those that preceded the power cut.
func (d *faultyDisk) restorePower() {
	for _, w := range slices.Backward(d.unflushed) {
		copy(d.data[w.at:], w.before)
	}

	// With a fixed chance, a long write would never be lost completely, or lack only a single sector.
	chances := []float64{0, 0.1, 0.5, 0.5, 0.9, 0.99, 1}
	keep := chances[d.rng.IntN(len(chances))]
	for _, w := range d.unflushed {
		switch {
		case w.afterCut:
		case d.rng.Float64() < keep:
			copy(d.data[w.at:], w.after)
			d.state.KeptSectors++
		default:
			d.state.LostSectors++
		}
	}

	d.unflushed = nil
	d.state.PowerCut = false
}

// unlockAndHang ends a write or a flush. After a power cut, it waits for Drain.
func (d *faultyDisk) unlockAndHang() {
	hanging := d.hanging
	d.mu.Unlock()
	if hanging != nil {
		<-hanging
	}
}

func (d *faultyDisk) read(b []byte, at int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for sector := range d.unreadable {
		if at < sector+sectorBytes && sector < at+int64(len(b)) {
			return 0, syscall.EIO
		}
	}
	return copy(b, d.data[at:]), nil
}

func (d *faultyDisk) write(b []byte, at int64) (int, error) {
	d.mu.Lock()
	defer d.unlockAndHang()

	if d.failWrite != nil && bytes.Contains(b, d.failWrite) {
		d.failWrite = nil
		d.state.FailedWrites++
		return 0, syscall.EIO
	}

	for rest := b; len(rest) > 0; {
		n := min(int64(len(rest)), sectorBytes-at%sectorBytes)
		delete(d.unreadable, at)
		if sector := d.data[at:][:n]; !bytes.Equal(sector, rest[:n]) {
			d.unflushed = append(d.unflushed, sectorWrite{
				at:       at,
				before:   bytes.Clone(sector),
				after:    bytes.Clone(rest[:n]),
				afterCut: d.state.PowerCut,
			})
			copy(sector, rest)
		}

		at += n
		rest = rest[n:]
	}
	return len(b), nil
}

func (d *faultyDisk) flush() {
	d.mu.Lock()
	defer d.unlockAndHang()

	if d.cutAtFlush == 1 {
		d.cutPower()
	}
	d.cutAtFlush = max(0, d.cutAtFlush-1)

	if !d.state.PowerCut {
		d.unflushed = nil
	}
}
