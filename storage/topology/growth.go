package topology

// Growth is the effect of a command on the space that its group's rows use on drives.
type Growth int

// Growths.
const (
	GrowthNone   Growth = iota // it removes rows, or others need it to do so: always accepted
	GrowthMarker               // it removes data but leaves a small row permanently (a delete marker): rejected while a drive has less than an eighth of its reserve
	GrowthSmall                // one or a few small rows: rejected while a drive has less than half of its reserve
	GrowthLarge                // rejected while a drive is below its reserve
)
