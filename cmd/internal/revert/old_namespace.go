package revert

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"raftsman.dev/node/shell"
)

// This file finds the old state of a Kubernetes namespace.

// goToLastStateOfNamespace selects the last revision at which a deleted namespace existed, or the current revision if
// it is still being deleted.
func (r *run) goToLastStateOfNamespace(ctx context.Context) error {
	n, now := r.selection.namespace, r.target.at(r.target.revision, "run the command again")
	object, err := now.get(ctx, n.key())
	if err != nil {
		return err
	}
	if object != nil {
		isMarked, _, err := n.isMarked(ctx, now, object)
		if err != nil {
			return err
		}
		if isMarked {
			return r.goToRevision(ctx, now.revision)
		}
	}

	var deleted, earlier int64
	first, err := r.target.eachEvent(ctx, singleKey(n.key()), 1, func() {}, func(e *mvccpb.Event) {
		if e.Type == mvccpb.Event_DELETE {
			earlier = deleted
			deleted = e.Kv.ModRevision
		}
	})
	switch {
	case err != nil:
		return err
	case object != nil && deleted > 0:
		return fmt.Errorf("namespace %q was deleted at revision %d, but has been recovered or created again. "+
			"To add the objects that are missing since that deletion began, run:\n  %s --deleted-only --to-revision %d",
			n.name, deleted, r.hints.base, deleted-1)
	case object != nil:
		return fmt.Errorf("namespace %q exists, and is not being deleted. To revert its objects, set --to-time or "+
			"--to-revision. To list their changes, run:\n  %s --limit 10", n.name, r.hints.base)
	case deleted > 0:
		if earlier > 0 {
			fmt.Fprintf(r.notes, "Namespace %q was deleted more than once. For the state before the previous "+
				"deletion, add --to-revision %d.\n", n.name, earlier-1)
		}
		return r.goToRevision(ctx, deleted-1)
	}

	err = fmt.Errorf("%s has no key %q, and its history has no deletion of that key: check the name and --etcd-prefix",
		r.target.name, n.key())
	if first > 1 {
		err = fmt.Errorf("%w. Changes up to revision %d are compacted. If the namespace was deleted that long ago, %s",
			err, first-1, r.hints.ifCompacted)
	}
	return err
}

// goBeforeMark moves the old state back to before the namespace was marked for deletion. Kubernetes marks a namespace,
// deletes its contents, and only then deletes the Namespace object. It would delete a marked namespace again.
func (r *run) goBeforeMark(ctx context.Context) error {
	n := r.selection.namespace
	for hasMoved := false; ; hasMoved = true {
		object, err := r.old.get(ctx, n.key())
		switch {
		case err != nil:
			return err
		case object == nil:
			return fmt.Errorf("%s has no key %q: check the name and --etcd-prefix, "+
				"and choose a state before the deletion", r.describeOld(), n.key())
		}

		isMarked, isCertain, err := n.isMarked(ctx, r.old, object)
		switch {
		case err != nil:
			return err
		case !isMarked:
			return r.explainMark(ctx, hasMoved, isCertain)
		case r.oldRevision == 0:
			return fmt.Errorf("namespace %q is already being deleted in %s: restore the copy to revision %d or earlier",
				n.name, r.old.name, object.ModRevision-1)
		}

		if err := r.goToRevision(ctx, object.ModRevision-1); err != nil {
			return err
		}
	}
}

// checkExistingNamespace rejects a namespace that is still being deleted, because Kubernetes would delete the restored
// objects too. It warns if the namespace exists, because write_namespace.go then cannot hold the controllers back.
func (r *run) checkExistingNamespace(ctx context.Context) error {
	n, now := r.selection.namespace, r.target.at(0, "")
	object, err := now.get(ctx, n.key())
	if err != nil || object == nil {
		return err
	}
	isMarked, _, err := n.isMarked(ctx, now, object)
	if err != nil {
		return err
	}
	if !isMarked {
		fmt.Fprintf(r.notes.stderr, "warning: namespace %q exists, so its controllers may delete or replace objects "+
			"while they return: stop kube-controller-manager during this revert\n", n.name)
		return nil
	}

	state := "--from COPY"
	if r.oldRevision > 0 {
		state = fmt.Sprint("--to-revision ", r.oldRevision)
	}
	return fmt.Errorf("namespace %q is still being deleted, so Kubernetes would delete the recovered objects too. "+
		"Run this command again once the namespace is gone. To stop the deletion instead, stop "+
		"kube-controller-manager, remove the mark, and then revert the objects:\n  %s --exact-key %s %s\n  %s %[4]s",
		n.name, r.hints.connect, shell.Quote(n.key()), state, r.hints.base)
}

// explainMark prints what goBeforeMark has found.
func (r *run) explainMark(ctx context.Context, hasMoved, isCertain bool) error {
	name := r.selection.namespace.name
	if !isCertain {
		fmt.Fprintf(r.notes.stderr, "warning: the Namespace object is encrypted, so it is unchecked whether it was "+
			"marked for deletion. After the revert, check that namespace %q is Active\n", name)
	}
	if !hasMoved {
		return nil
	}

	mark := r.oldRevision + 1
	written, err := r.target.timesOf(ctx, mark)
	if err != nil && !errors.Is(err, errNoTimes) {
		return err
	}

	fmt.Fprintf(r.notes, "The deletion of namespace %q began with revision %d", name, mark)
	if len(written) > 0 && written[0] != 0 {
		fmt.Fprint(r.notes, ", at ", written[0])
	}
	fmt.Fprintln(r.notes, ".")
	return nil
}
