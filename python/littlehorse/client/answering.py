"""Keeps the functions for forms of release 0.4.0, which raise Conflict. They are now in `_operations/forms.py`."""

from littlehorse._operations import forms
from littlehorse.client.errors import as_conflict

Results = forms.Results

as_for_signer = forms.as_for_signer
fetch_form = forms.fetch_form
handed_over_fields = forms.handed_over_fields
handed_over_text = forms.handed_over_text
has_answers = forms.has_answers

merged_results = as_conflict()(forms.merged_results)
require_accepted = as_conflict()(forms.require_accepted)
save_answers = as_conflict()(forms.save_answers)
submit_answers = as_conflict()(forms.submit_answers)
