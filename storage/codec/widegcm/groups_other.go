//go:build !amd64 || purego

package widegcm

// widest returns noAssembly, so the other functions of this file are never called.
func widest() width { return noAssembly }

const unsupported = "widegcm: this platform has no assembly"

func substitute(uint32) uint32                                            { panic(unsupported) }
func (*aead) cryptGroups(*block, *byte, *byte, int)                       { panic(unsupported) }
func (*aead) hashGroups(*block, *byte, int)                               { panic(unsupported) }
func (*aead) cryptAndHashGroups(*block, *byte, *byte, *block, *byte, int) { panic(unsupported) }
