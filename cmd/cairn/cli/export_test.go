package cli

// ChangingCommands returns the commands that change a store.
func ChangingCommands() (names []string) {
	for name, effect := range effects() {
		if effect != reads {
			names = append(names, name)
		}
	}
	return names
}
