"""Pages that start a subscription and cancel it."""

from django.db import transaction
from django.forms import modelform_factory
from django.shortcuts import get_object_or_404, redirect, render
from django.views.decorators.http import require_POST

from billing.models import Customer
from billing.workflows import subscription
from littlehorse.django import outbox

SignUpForm = modelform_factory(Customer, fields=["email"])


def customers(request, form=None):
    listed = Customer.objects.prefetch_related("invoices").order_by("email")
    return render(request, "customers.html", {"customers": listed, "form": form or SignUpForm()})


@require_POST
@transaction.atomic
def sign_up(request):
    form = SignUpForm(request.POST)
    if not form.is_valid():
        return customers(request, form)
    customer = form.save()
    outbox.start(subscription, customer.id, key=customer.subscription_key)  # commits together with the customer
    return redirect("customers")


@require_POST
def cancel(request, customer_id):
    customer = get_object_or_404(Customer, id=customer_id)
    outbox.run(customer.subscription_key).send_event("cancel")
    return redirect("customers")
