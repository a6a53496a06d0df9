//go:build !amd64 || purego

package widegcm

// supported is false, so the other functions of this file are never called.
func supported() bool { return false }

const unsupported = "widegcm: this platform has no assembly"

func substitute(uint32) uint32                                { panic(unsupported) }
func cryptGroups(*[60]uint32, int, *block, *byte, *byte, int) { panic(unsupported) }
func hashGroups(*[groupBlocks]block, *block, *byte, int)      { panic(unsupported) }

func cryptAndHashGroups(*[60]uint32, int, *block, *byte, *byte, *[groupBlocks]block, *block, *byte, int) {
	panic(unsupported)
}
