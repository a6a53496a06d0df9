package extent

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"cairn/storage/drive/vfsx"
)

// ReadFileHeader reads the header of an extent with this size. Errors: those of ParseFileHeader, or that of src. A block
// that is unreadable twice is ErrDamaged.
func ReadFileHeader(src io.ReaderAt, size int64) (FileHeader, error) {
	b := make([]byte, min(size, FileHeaderBytes))
	var err error
	for range 2 {
		if _, err = src.ReadAt(b, 0); err == nil || errors.Is(err, io.EOF) {
			return ParseFileHeader(b)
		}
	}
	if vfsx.IsLoss(err) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return FileHeader{}, err
}

// RelatedSalt returns the salt for extent number that follows from the salt of another extent of the drive. If a drive
// chooses its salts that way, an extent that has lost its beginning gets its salt back from a neighbor.
func RelatedSalt(salt uint64, of, number uint32) uint64 {
	const step = 0xd1b54a32d192ed03 // no offset times offsetFactor, so frames of one extent fit nowhere in the next
	return salt + (uint64(number)-uint64(of))*step
}

// HasFrame reports whether an extent with this size has a frame that is valid with salt.
func HasFrame(src Source, salt uint64, size int64) bool {
	for s := NewScanner(src, salt, FileHeaderBytes, size); ; {
		if f, err := s.Next(); err != nil || f.Damage == nil {
			return err == nil
		}
	}
}

// A stamp is what a frame reveals about the salt: the value of place for its offset.
type stamp struct {
	off   int64
	place uint32
}

// stampsNeeded is how many stamps prove a salt. Each has 32 bits, so two often fit a wrong salt as well.
const stampsNeeded = 3

// FindSalt derives the salt of an extent that has lost its file header from its first frames. That takes a few seconds.
// If the file has fewer than three frames, the result may differ from the original, but fits all of them.
//
// FindSalt does not search for these frames after further damage, because it could find an extent that a client has
// stored as an object. Errors: ErrDamaged, or that of src.
func FindSalt(src Source, size int64) (uint64, error) {
	s := NewScanner(src, 0, FileHeaderBytes, size)
	var stamps []stamp
	for len(stamps) < stampsNeeded {
		next, err := s.nextStamp()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return 0, err
		}
		stamps = append(stamps, next)
	}
	if len(stamps) == 0 {
		return 0, fmt.Errorf("%w: the file has neither a header nor a frame", ErrDamaged)
	}
	first, others := stamps[0], stamps[1:]
	for low := range uint64(1 << 32) {
		if salt := first.salt(uint32(low)); fits(salt, others) {
			return salt, nil
		}
	}
	return 0, fmt.Errorf("%w: the file has no header, and its first frames do not belong together", ErrDamaged)
}

func fits(salt uint64, stamps []stamp) bool {
	for _, s := range stamps {
		if place(salt, s.off) != s.place {
			return false
		}
	}
	return true
}

// nextStamp passes the next frame without knowing the salt.
func (s *Scanner) nextStamp() (stamp, error) {
	if err := s.skipZeros(); err != nil {
		return stamp{}, err
	}
	w, err := s.window(s.off, HeaderBytesMax)
	if err != nil {
		return stamp{}, err
	}
	n := headerBytes(w)
	if n > len(w) {
		return stamp{}, fmt.Errorf("%w: cut off", ErrDamaged)
	}
	found := stamp{s.off, binary.LittleEndian.Uint32(w[16:]) ^ headerSum(w[:n])}
	h, err := ParseHeader(w, found.salt(0), s.off)
	s.off += h.FrameBytes()
	return found, err
}

// salt returns one of the 2^32 salts that fit s. It reverses place, with low as the bits that place drops.
func (s stamp) salt(low uint32) uint64 {
	const inverse1, inverse2 = 0x96de1b173f119089, 0x319642b2d24d8ec3 // of the factors of place, modulo 2^64
	z := (uint64(s.place^s.place>>31)<<32 | uint64(low)) * inverse2
	z = (z ^ z>>27 ^ z>>54) * inverse1
	return (z ^ z>>30 ^ z>>60) - uint64(s.off)*offsetFactor
}
