# Plans again, because the site and its history may have changed during the wait. Fails if the run would do something that
# plan-approved.json doesn't list.
. jenkins/plan.sh
python jenkins/same_plan.py plan-approved.json plan.json
