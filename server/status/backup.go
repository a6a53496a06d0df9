package status

import (
	"fmt"
	"strings"
	"time"
)

// Backup says how old the backup in a bucket elsewhere is.
type Backup struct {
	Text       string   `json:"text"`                  // one sentence, also if there is none
	AgeSeconds *float64 `json:"age_seconds,omitempty"` // since the last finished round began; absent if there is none
}

// OffsiteBucket is a bucket elsewhere that has the store's backup, or some of its data.
type OffsiteBucket struct {
	Location       string          `json:"location"` // SITE/BUCKET or SITE/BUCKET/PREFIX
	PassphraseSet  time.Time       `json:"passphrase_set"`
	BytesPerSecond int64           `json:"bytes_per_second,omitempty"` // the limit of the site; 0: none
	Schedule       *BackupSchedule `json:"schedule,omitempty"`         // nil: no backup goes there
	Classes        []string        `json:"classes,omitempty"`          // whose data belongs there
	InUse          bool            `json:"in_use"`                     // false: only earlier rounds of a backup need it
	// NeededBy are the locations of the present or former backups whose rounds name data here, if the store has left the bucket.
	NeededBy []string `json:"needed_by,omitempty"`

	Backup    *Round         `json:"backup,omitempty"` // the last backup round
	Running   *RoundProgress `json:"running,omitempty"`
	LostRound *LostRound     `json:"lost_round,omitempty"`
	Change    *BackupChange  `json:"change,omitempty"`
	Policy    ProviderPolicy `json:"policy,omitzero"` // as of the last round
	// Requested counts the requests for a round, and Served those that a finished round has followed.
	Requested uint64 `json:"requested"`
	Served    uint64 `json:"served"`
	Held      bool   `json:"held,omitempty"` // rounds wait for 'cairn confirm'

	StoredBytes int64 `json:"stored_bytes"`         // of all files, after the last round
	OnlyBytes   int64 `json:"only_bytes,omitempty"` // of data that was there and not on the drives, in the last round
	LostPacks   int64 `json:"lost_packs,omitempty"` // files with such data that the provider has lost or damaged

	RoundFailure *OffsiteFailure `json:"round_failure,omitempty"`
	ReadFailure  *OffsiteFailure `json:"read_failure,omitempty"`
	MoveFailure  *OffsiteFailure `json:"move_failure,omitempty"`
	PruneFailure *OffsiteFailure `json:"prune_failure,omitempty"`
	Others       []OtherWriter   `json:"other_writers,omitempty"`
}

// LostRound is the latest kept backup round of which the provider has lost a file. Earlier ones may lack files too.
type LostRound struct {
	Name  string    `json:"name"`
	Began time.Time `json:"began"` // zero: unknown, because the manifest itself is lost
}

// BackupChange is a recent change after which a backup protects less.
type BackupChange struct {
	At   time.Time `json:"at"`
	What []string  `json:"what"` // each can follow "the backup", such as "was stopped"
}

// Add adds what happened at a time. At is that of the latest change.
func (c *BackupChange) Add(at time.Time, what ...string) {
	c.What = append(c.What, what...)
	if at.After(c.At) {
		c.At = at
	}
}

// ProviderPolicy is what the settings at a provider mean for a bucket.
type ProviderPolicy struct {
	Expiry   string `json:"expiry,omitempty"`   // the provider's announcement that a rule will delete current files
	Hoards   bool   `json:"hoards,omitempty"`   // deletes only hide files, and no rule frees them
	Exposure string `json:"exposure,omitempty"` // why the store's own key could destroy the files
}

// FullerRound is an earlier backup round that has over twice the bytes of a later one.
type FullerRound struct {
	Name  string    `json:"name"`
	Began time.Time `json:"began"`
	Bytes int64     `json:"bytes"`
}

// BackupPlan estimates what the next round must fetch from tiers.
type BackupPlan struct {
	Classes       []string `json:"classes,omitempty"` // in tiers, which the backup copies
	DownloadBytes int64    `json:"download_bytes"`
	Reads         int64    `json:"reads"`      // requests to the providers of the tiers
	Retrievals    int64    `json:"retrievals"` // of files, if the providers have archived them
	// Rough means that the store was not compared with the last round. The figures then come from counters.
	Rough bool `json:"rough,omitempty"`
}

// HasAlarm reports whether the backup in the bucket was weakened, has shrunk or lacks files. That outlasts its stop.
func (b *OffsiteBucket) HasAlarm() bool {
	return b.Change != nil || b.LostRound != nil || b.HasShrunk()
}

// HasShrunk reports whether the last backup round has less than half the data of an earlier one.
func (b *OffsiteBucket) HasShrunk() bool { return b.Backup != nil && b.Backup.Fuller != nil }

// HasLostData reports whether the bucket lacks data that is not on the drives.
func (b *OffsiteBucket) HasLostData() bool { return b.LostPacks > 0 }

// OffsiteMoves is the data that is not yet in the place of its class, before compression.
type OffsiteMoves struct {
	OutBytes  int64 `json:"out_bytes"`  // on the drives, in classes that belong in a bucket elsewhere
	HomeBytes int64 `json:"home_bytes"` // only in such a bucket, in classes that belong on the drives
}

// BackupSchedule says when the rounds of a backup are written, and how long they stay.
type BackupSchedule struct {
	EverySeconds float64   `json:"every_seconds"`
	KeepDays     int       `json:"keep_days"`
	Since        time.Time `json:"since"`
	Without      []string  `json:"without,omitempty"` // the classes whose data is not copied from their tiers
}

// Round is a saved state of the store.
type Round struct {
	Name     string    `json:"name"`
	Kind     string    `json:"kind"`           // backup, or tier: without the data on the drives
	Began    time.Time `json:"began,omitzero"` // everything acknowledged before this time is included; zero: not read
	Ended    time.Time `json:"ended"`
	Versions int64     `json:"versions"`
	Bytes    int64     `json:"bytes"`

	UploadedBytes int64  `json:"uploaded_bytes,omitempty"`
	Absent        int64  `json:"absent,omitempty"`     // versions and parts whose data was unreadable
	Uncopied      int64  `json:"uncopied,omitempty"`   // those of them whose data is in another bucket
	Importing     int64  `json:"importing,omitempty"`  // versions whose data an import had not copied yet
	Keyless       int64  `json:"keyless,omitempty"`    // versions whose KMS key was deleted
	LostPacks     int64  `json:"lost_packs,omitempty"` // files that a provider has lost or damaged
	Unreadable    string `json:"unreadable,omitempty"` // why the round cannot be opened
	// Unchecked are the other buckets with data of the round, if one could not be listed, or has moved to a copy.
	Unchecked []string `json:"unchecked,omitempty"`

	Needs   []string     `json:"needs,omitempty"`   // the other buckets with data of the round; only a listing has them
	Without []string     `json:"without,omitempty"` // the classes that the operator has left out
	Fuller  *FullerRound `json:"fuller,omitempty"`
	Expired bool         `json:"expired,omitempty"` // the next prunings delete it
	State   string       `json:"state,omitempty"`   // the text of Describe; only a listing has it
}

// Describe returns what a listed round covers. It is "complete" only if the round needs no other remark.
func (r *Round) Describe() string {
	state := "complete"
	switch {
	case r.Unreadable != "":
		state = "unreadable: " + r.Unreadable
	case r.Began.IsZero():
		state = "not opened"
	case r.Kind != "backup" && r.LostPacks > 0:
		state = "has only the data of the tier, and lacks " + r.Lacks()
	case r.Kind != "backup":
		state = "has only the data of the tier"
	case r.Gaps() != "":
		state = "lacks " + r.Gaps()
	case len(r.Unchecked) > 0:
		state = "needs data in " + strings.Join(r.Unchecked, " and ") + ", which could not be checked"
	case len(r.Needs) > 0:
		state = "needs data in " + strings.Join(r.Needs, " and ")
	}
	if r.Fuller != nil {
		state += "; less than half of " + r.Fuller.Name
	}
	if r.Expired {
		state += "; expired"
	}
	return state
}

// Gaps returns Lacks, and the data that is left out or erased on purpose.
func (r *Round) Gaps() string {
	var gaps []string
	if lacks := r.Lacks(); lacks != "" {
		gaps = append(gaps, lacks)
	}
	if r.Keyless > 0 {
		gaps = append(gaps, "the deleted KMS key of "+Plural(int(r.Keyless), "object"))
	}
	if len(r.Without) > 0 {
		gaps = append(gaps, fmt.Sprintf("the data of %s, which is left out", strings.Join(r.Without, " and ")))
	}
	return strings.Join(gaps, ", and ")
}

// Lacks returns the data that the round should have, but that its restore would not give back, or "".
func (r *Round) Lacks() string {
	var gaps []string
	if r.Absent > 0 {
		gaps = append(gaps, fmt.Sprintf("the data of %s that could not be read", Plural(int(r.Absent), "object")))
	}
	if r.Importing > 0 {
		gaps = append(gaps, fmt.Sprintf("the data of %s that the import has not copied", Plural(int(r.Importing), "object")))
	}
	if r.LostPacks > 0 {
		gaps = append(gaps, fmt.Sprintf("%s that the provider has lost", Plural(int(r.LostPacks), "data file")))
	}
	return strings.Join(gaps, ", and ")
}

// RoundProgress describes the round that is being written.
type RoundProgress struct {
	Began         time.Time `json:"began"`
	Versions      int64     `json:"versions"` // that are done
	Bytes         int64     `json:"bytes"`    // of these
	UploadedBytes int64     `json:"uploaded_bytes"`
}

func (p *RoundProgress) String() string {
	text := Bytes(p.UploadedBytes) + " uploaded"
	if p.Versions > 0 { // objects count only in large batches
		text += fmt.Sprintf(", at least %s done (%s)", Plural(int(p.Versions), "object"), Bytes(p.Bytes))
	}
	return text
}

// OffsiteFailure is the last of some consecutive errors.
type OffsiteFailure struct {
	Since time.Time `json:"since"`
	At    time.Time `json:"at,omitzero"` // zero: another attempt has been requested
	Count int       `json:"count"`
	Why   string    `json:"why"`
}

// OtherWriter is another store, or a copy of this one, that has written to the same bucket.
type OtherWriter struct {
	Writer string    `json:"writer"`
	Last   time.Time `json:"last"` // when it last wrote, by the provider's clock
}

// BucketRounds is the content of an OffsiteBucket, as its provider lists it.
type BucketRounds struct {
	Location string        `json:"location"`
	Writer   string        `json:"writer"` // of this store
	Rounds   []Round       `json:"rounds"` // that can be restored, the oldest first
	Others   []OtherWriter `json:"other_writers,omitempty"`
	Error    string        `json:"error,omitempty"` // why it cannot be listed
}
