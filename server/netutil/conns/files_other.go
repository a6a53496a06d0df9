//go:build !unix

package conns

// FilesMax is 0: the system has no such limit.
func FilesMax() int { return 0 }
