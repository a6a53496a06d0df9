package checksum

// Assembly returns the hashes for which this package has assembly that the processor can run.
func Assembly() (names []string) {
	if md5LanesFrom() <= lanesMax {
		names = append(names, "MD5")
	}
	if sha256LanesFrom() <= lanesMax {
		names = append(names, "SHA-256")
	}
	return names
}
