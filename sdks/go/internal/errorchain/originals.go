package errorchain

import "sync"

// originalsMax limits the errors that [Originals] keeps alive.
const originalsMax = 1024

// Originals has the errors that were encoded most recently, so that the answers of their copies can be checked.
type Originals struct {
	mutex  sync.Mutex
	byText map[string]error
}

// Add records an error with its result of [Encode].
func (o *Originals) Add(text string, err error) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	if o.byText == nil || len(o.byText) >= originalsMax {
		o.byText = map[string]error{}
	}
	o.byText[text] = err
}

// Of returns nil if the error is unknown.
func (o *Originals) Of(text string) error {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	return o.byText[text]
}
