package exactjson

import (
	"regexp"
	"strings"
	"testing"
)

type mergeCase struct{ name, stored, base, changed, want, uncertain string }

func checkMerges(t *testing.T, cases []mergeCase) {
	for _, c := range cases {
		if got, uncertain := Merge("state", []byte(c.stored), []byte(c.base), []byte(c.changed)); string(got) != c.want || uncertain != c.uncertain {
			t.Errorf("%s: got %s, %q", c.name, got, uncertain)
		}
	}
}

func TestUnknownFieldsStayWithTheirElement(t *testing.T) {
	const stored, base = `[{"id":1,"n":1,"x":7}, {"id":2,"n":1,"x":8}]`, `[{"id":1,"n":1},{"id":2,"n":1}]`
	checkMerges(t, []mergeCase{
		{"edited and sorted", stored, base, `[{"id":2,"n":5},{"id":1,"n":6}]`, `[{"id":2,"n":5,"x":8},{"id":1,"n":6,"x":7}]`, ""},
		{"inserted", stored, base, `[{"id":3,"n":1},{"id":1,"n":1},{"id":2,"n":1}]`, `[{"id":3,"n":1},{"id":1,"n":1,"x":7},{"id":2,"n":1,"x":8}]`, ""},
		{"removed and edited", stored, base, `[{"id":2,"n":2}]`, `[{"id":2,"n":2,"x":8}]`, ""},
		{"replaced", stored, base, `[{"id":3,"n":1},{"id":2,"n":1}]`, `[{"id":3,"n":1},{"id":2,"n":1,"x":8}]`, ""},
		{"id is not first", `[{"n":1,"id":1,"x":1}]`, `[{"n":1,"id":1}]`, `[{"n":1,"id":2},{"n":2,"id":1}]`, `[{"n":1,"id":2},{"n":2,"id":1,"x":1}]`, ""},
		{"quantity is first", `[{"n":1,"sku":"a","x":1}]`, `[{"n":1,"sku":"a"}]`, `[{"n":2,"sku":"a"}]`, `[{"n":2,"sku":"a","x":1}]`, ""},
		{"entity replaced", `{"p":{"id":1,"refunded":true}}`, `{"p":{"id":1}}`, `{"p":{"id":2}}`, `{"p":{"id":2}}`, ""},
		{"other letter case", `{"amount":1,"x":1}`, `{"Amount":1}`, `{"Amount":2}`, `{"amount":2,"x":1}`, ""},
		{"omitted in another letter case", `{"Note":""}`, `{}`, `{"note":"a"}`, `{"note":"a"}`, ""},
		{"entry deleted", `{"a":{"x":1},"b":{"x":2}}`, `{"a":{},"b":{}}`, `{"b":{}}`, `{"b":{"x":2}}`, ""},
	})
}

func TestAnUnknownFieldNeverBlocksAListOrMovesToAnotherElement(t *testing.T) {
	const stored, base = `[{"k":"a","n":1,"x":7},{"k":"b","n":2,"x":8}]`, `[{"k":"a","n":1},{"k":"b","n":2}]`
	checkMerges(t, []mergeCase{
		{"capped", stored, base, `[{"k":"b","n":2},{"k":"a","n":3}]`, `[{"k":"b","n":2,"x":8},{"k":"a","n":3}]`, "state[0]"},
		{"capped, with a new key", stored, base, `[{"k":"b","n":2},{"k":"c","n":3}]`, `[{"k":"b","n":2,"x":8},{"k":"c","n":3}]`, ""},
		{"capped, newest first", stored, base, `[{"k":"b","n":3},{"k":"a","n":1}]`, `[{"k":"b","n":3},{"k":"a","n":1,"x":7}]`, "state[1]"},
		{"sorted", stored, base, `[{"k":"b","n":2},{"k":"a","n":1}]`, `[{"k":"b","n":2,"x":8},{"k":"a","n":1,"x":7}]`, ""},
		{"edited", stored, base, `[{"k":"a","n":5},{"k":"b","n":2}]`, `[{"k":"a","n":5,"x":7},{"k":"b","n":2,"x":8}]`, ""},
		{"replaced", stored, base, `[{"k":"a","n":1},{"k":"c","n":2}]`, `[{"k":"a","n":1,"x":7},{"k":"c","n":2}]`, "state[1]"},
		{"queue with twins", `[{"a":1,"x":7},{"a":2},{"a":1,"x":8}]`, `[{"a":1},{"a":2},{"a":1}]`, `[{"a":2},{"a":1}]`, `[{"a":2},{"a":1,"x":8}]`, ""},
		{"one of two twins removed", `[{"a":1,"x":7},{"a":1,"x":8}]`, `[{"a":1},{"a":1}]`, `[{"a":1}]`, `[{"a":1}]`, "state[0]"},
		{"replaced without unknown fields", `[ {"a": 1, "b": null, "c": ""} ]`, `[{"a":1}]`, `[{"a":2}]`, `[{"a":2}]`, ""},
	})
}

// checkEdits takes pairs of a stored list and the expected result, in which x is the unknown field.
func checkEdits(t *testing.T, cases map[string][2]string) {
	known := func(list string) []byte { return regexp.MustCompile(`,"x":\d`).ReplaceAll([]byte(list), nil) }
	for name, c := range cases {
		got, uncertain := Merge("state", []byte(c[0]), known(c[0]), known(c[1]))
		dropped := strings.Count(c[1], `"x"`) < min(strings.Count(c[0], "{"), strings.Count(c[1], "{"))
		if string(got) != c[1] || dropped != (uncertain != "") {
			t.Errorf("%s: got %s, %q", name, got, uncertain)
		}
	}
}

func TestAValueThatPassesToAnotherElementDoesNotTakeUnknownFieldsWithIt(t *testing.T) {
	checkEdits(t, map[string][2]string{
		"all quantities grow": {`[{"n":1,"item":"a","x":7},{"n":2,"item":"b","x":8}]`, `[{"n":2,"item":"a","x":7},{"n":3,"item":"b","x":8}]`},
		"ranks are swapped":   {`[{"rank":1,"who":"a","x":7},{"rank":2,"who":"b","x":8}]`, `[{"rank":1,"who":"b"},{"rank":2,"who":"a"}]`},
		"named ranks":         {`[{"rank":1,"name":"a","x":7},{"rank":2,"name":"b","x":8}]`, `[{"rank":1,"name":"b","x":8},{"rank":2,"name":"a","x":7}]`},
		"a flag moves":        {`[{"main":true,"city":"a","x":7},{"main":false,"city":"b","x":8}]`, `[{"main":false,"city":"a","x":7},{"main":true,"city":"b","x":8}]`},
		"a status moves":      {`[{"s":"on","job":"a","x":7},{"s":"new","job":"b","x":8}]`, `[{"s":"off","job":"a"},{"s":"on","job":"b"}]`},
		"same quantity":       {`[{"n":1,"item":"a","x":7}]`, `[{"n":1,"item":"b"}]`},
		"same status":         {`[{"status":"new","text":"a","n":1,"x":7}]`, `[{"status":"new","text":"b","n":1}]`},
		"same category":       {`[{"kind":"fruit","name":"apple","x":7}]`, `[{"kind":"fruit","name":"pear"}]`},
		"another sku":         {`[{"shop":"s","sku":"a","n":1,"x":7}]`, `[{"shop":"s","sku":"b","n":1}]`},
		"shared kind": {`[{"kind":"in","n":1,"x":6},{"kind":"in","n":2,"x":7},{"kind":"in","n":3,"x":8}]`,
			`[{"kind":"in","n":1,"x":6},{"kind":"in","n":3,"x":8},{"kind":"in","n":4}]`},
	})
}

func TestAnElementKeepsItsUnknownFieldsWhenOneFieldChanges(t *testing.T) {
	checkEdits(t, map[string][2]string{
		"first text":    {`[{"status":"open","title":"a","x":7}]`, `[{"status":"done","title":"a","x":7}]`},
		"only numbers":  {`[{"a":1,"b":2,"x":7},{"a":3,"b":4,"x":8}]`, `[{"a":5,"b":2,"x":7},{"a":3,"b":4,"x":8}]`},
		"shared kind":   {`[{"kind":"in","n":1,"x":7},{"kind":"in","n":2,"x":8}]`, `[{"kind":"in","n":1,"x":7},{"kind":"in","n":3,"x":8}]`},
		"status":        {`[{"seat":1,"status":"free","x":7}]`, `[{"seat":1,"status":"sold","x":7}]`},
		"serial number": {`[{"orderId":1,"status":"open","x":7}]`, `[{"orderId":1,"status":"paid","x":7}]`},
		"nested list":   {`[[{"k":"a","x":7}],[{"k":"b","x":8}]]`, `[[{"k":"a","x":7},{"k":"c"}],[{"k":"b","x":8}]]`},
	})
}

func TestUntouchedValuesKeepTheirForm(t *testing.T) {
	checkMerges(t, []mergeCase{
		{"digits", `{"a":0.10000000000000000001}`, `{"a":0.1}`, `{"a":0.1,"b":1}`, `{"a":0.10000000000000000001,"b":1}`, ""},
		{"decimals", `{"a":"1.50","b":[1.50],"n":1}`, `{"a":1.5,"b":["1.5"],"n":1}`, `{"a":1.5,"b":["1.5"],"n":2}`, `{"a":"1.50","b":[1.50],"n":2}`, ""},
		{"order of a Go map", `{"b":1,"a":1}`, `{"a":1,"b":1}`, `{"a":2,"b":1}`, `{"b":1,"a":2}`, ""},
		{"reordered", `{"b": 1, "a": 1}`, `{"b":1,"a":1}`, `{"a":1,"b":1}`, `{"a":1,"b":1}`, ""},
		{"missing map", `{"n":1}`, `{"m":{},"n":1}`, `{"m":{},"n":2}`, `{"n":2}`, ""},
	})
}
