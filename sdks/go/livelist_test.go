package callboard_test

import (
	"slices"
	"strings"
	"testing"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

type note struct {
	Title  string   `json:"title"`
	Body   string   `json:"body"`
	Labels []string `json:"labels"`
}

type label struct {
	Uses int `json:"uses"`
}

type noteRow struct{ Key, Body string }

var (
	putNote     = callboard.NewAction[note, none]("Note", "put")
	removeNote  = callboard.NewAction[none, none]("Note", "remove")
	onNote      = callboard.NewAction[callboard.Change[note], none]("Label", "onNote")
	titledNotes = callboard.NewQuery[parameters, noteRow]("Note", "titled")
	searchNotes = callboard.NewQuery[parameters, struct{ Uses []*int }]("Note", "search")
)

func noteKeys(rows []noteRow) (all string) {
	for _, row := range rows {
		all += row.Key
	}
	return all
}

func startNotes(t *testing.T) *callboard.Client {
	notes := &callboard.Type[note]{
		Name:    "Note",
		Indexes: map[string]string{"text": "title words", "byTitle": "title nocase, _created"},
		Queries: map[string]string{
			titledNotes.Name(): "SELECT _key, body WHERE title = :title ORDER BY _created",
			searchNotes.Name(): "SELECT Label.uses AS uses JOIN Label ON labels[] WHERE SEARCH(title, :text)",
		},
		Log: &callboard.LogSettings{MaxEntries: 2},
		Actions: []callboard.Handler[note]{
			callboard.Handle(putNote, func(ctx *callboard.Context[note], in note) (none, error) {
				*ctx.State = in
				ctx.AppendLog(in.Title)
				return none{}, nil
			}),
			callboard.Handle(removeNote, func(ctx *callboard.Context[note], _ none) (none, error) {
				ctx.Delete()
				return none{}, nil
			}),
		},
	}
	labels := &callboard.Type[label]{
		Name:    "Label",
		Sources: []callboard.Source{{Type: "Note", Action: onNote.Name(), Key: "labels[]"}},
		Actions: []callboard.Handler[label]{
			callboard.Handle(onNote, func(ctx *callboard.Context[label], _ callboard.Change[note]) (none, error) {
				ctx.State.Uses++
				return none{}, nil
			}),
		},
	}
	return callboardtest.Start(t, notes, labels).Client
}

func TestAListIsLargerThanAPage(t *testing.T) {
	client := startNotes(t)
	for _, key := range "abcdefghi" {
		_, err := putNote.Call(t.Context(), client, string(key), note{Title: "Large", Body: strings.Repeat("x", 400_000)})
		ok(t, err)
	}
	large := parameters{"title": "LARGE"}
	page, err := titledNotes.Call(t.Context(), client, large, callboard.ListSize(8))
	ok(t, err)
	equal(t, noteKeys(page.Rows), "abcdefgh")
	next := reader(t, titledNotes.Watch(bounded(t), client, large, callboard.ListSize(8)))
	equal(t, noteKeys(next().Rows), "abcdefgh")
	_, err = removeNote.Call(t.Context(), client, "c", none{})
	ok(t, err)
	equal(t, noteKeys(next().Rows), "abdefghi")
}

func TestASearchLooksUpAProjectionThatIsKeyedByAList(t *testing.T) {
	client := startNotes(t)
	call(t, client, putNote, note{Title: "Café printer", Labels: []string{"x", "y"}})
	next := reader(t, searchNotes.Watch(bounded(t), client, parameters{"text": "cafe pri"}))
	uses := next().Rows[0].Uses
	for slices.Contains(uses, nil) {
		uses = next().Rows[0].Uses
	}
	equal(t, []int{len(uses), *uses[0], *uses[1]}, []int{2, 1, 1})
}

func TestAFollowerOfPagesLearnsOfDeletions(t *testing.T) {
	type summary struct {
		entries int
		first   uint64
		exists  bool
	}
	summarize := func(page callboard.LogPage[string]) summary {
		return summary{len(page.Entries), page.FirstPosition, page.Exists}
	}
	client := startNotes(t)
	id := callboard.ActorID{Type: "Note", Key: "k"}
	next := reader(t, callboard.FollowLogPages[string](bounded(t), client, id, 0))
	equal(t, summarize(next()), summary{0, 1, false})
	for range 2 {
		call(t, client, putNote, note{})
		equal(t, summarize(next()), summary{1, 1, true})
	}
	page, err := callboard.ReadLog[string](t.Context(), client, id, callboard.LogRange{Deletions: true})
	ok(t, err)
	equal(t, summarize(page), summary{2, 1, true})
	call(t, client, removeNote, none{})
	for page.Exists {
		page = next()
	}
	equal(t, summarize(page), summary{0, 3, false})
}
