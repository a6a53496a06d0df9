package repair

import "cairn/storage/repair/walker"

// Progress stores a few bytes across restarts, in a small file. If they are lost, a pass starts over, without any other
// effect.
type Progress = walker.File
