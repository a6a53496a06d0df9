package storage

import "hash/fnv"

// From format 3 on, the Seq of a version is a version number: 42 bits of unix milliseconds, 8 bits of counter and 14
// bits that identify the site. A range assigns each number above all that it has assigned or received from other sites.
// So a version has the same ID, and the same position among the versions of its key, on every site. The counter
// overflows into the milliseconds. Numbers of earlier formats are plain counters, and lower than all of these.
const (
	siteBits   = 14
	numberBits = 22 // below the milliseconds

	siteMask = 1<<siteBits - 1
	// numberMSMax is in the year 2100. A clock beyond it leaves enough numbers for the counter alone.
	numberMSMax = 4_102_444_800_000
)

// Site is the part of a version number that distinguishes stores. Two stores have the same one with a probability of 1
// in 16,384. Then their versions of one key can get the same number, and replication reports these as failed.
type Site uint32

// SiteOf returns the Site of the store with this ID.
func SiteOf(storeID string) Site {
	h := fnv.New32a()
	_, _ = h.Write([]byte(storeID)) // never fails
	return Site(h.Sum32() & siteMask)
}

// VersionNumber returns the lowest number of a site that is above last and not before the time ms (unix ms).
func VersionNumber(last Seq, ms int64, site Site) Seq {
	return max((last|siteMask)+1, Seq(min(max(ms, 0), numberMSMax))<<numberBits) | Seq(site&siteMask)
}

// NumberMS returns the time in a version number, in unix ms.
func NumberMS(n Seq) int64 { return int64(n >> numberBits) }

// NumberSite returns the site in a version number.
func NumberSite(n Seq) Site { return Site(n & siteMask) }

// NumberAfter returns a number that is ms milliseconds later than n.
func NumberAfter(n Seq, ms int64) Seq { return n + Seq(ms)<<numberBits }

// ImportedNumber returns the number for a version that another store has written at the time ms. It is in the middle of
// that millisecond, so that versions with the same date fit on both sides.
func ImportedNumber(ms int64) Seq {
	return Seq(min(max(ms, 1), numberMSMax))<<numberBits | 1<<(numberBits-1)
}

// CounterLimit is above the numbers of formats before 3, and below those of all times since 1971.
const CounterLimit Seq = 1 << 56

// DatedNumber returns a version number for a version of an earlier format, which has a counter and the date ms. It is
// below all numbers of that millisecond. Versions with the same date keep the order of their counters.
func DatedNumber(counter Seq, ms int64) Seq {
	return Seq(min(max(ms, 1), numberMSMax)-1)<<numberBits | counter&(1<<numberBits-1)
}
